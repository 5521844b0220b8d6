//! Work that runs elsewhere, and that only its client can stop.

use crate::support::Scene;

/// A daemon's container goes on without its client. This one takes a moment to start and to stop.
const DOCKER: &str = r#"#!/bin/bash
case $1 in
    create) mktemp -p . container.XXXX ;;
    start) echo runs >"$3"; (setsid bash -c "while [[ -e $3 ]]; do sleep 0.05; done" &) >/dev/null; echo started; sleep 60 ;;
    rm) sleep 0.2; rm "$3" ;;
esac"#;

#[test]
fn the_shipped_script_stops_a_container_in_time() {
    let script = include_str!("../../../deploy/run-in-container");
    let mut scene = Scene::new();
    std::fs::write(scene.dir.path().join("docker"), DOCKER).unwrap();
    std::fs::write(scene.dir.path().join("run-in-container"), script).unwrap();
    assert_eq!(scene.run("chmod +x docker run-in-container").0, 0);
    let run = "PATH=$PWD:$PATH; exec run-in-container image";
    // The script has 15 % of the TTL, and starts three processes, which may take a second on a busy machine.
    let mut job = scene.start(&["run", "backup", "--ttl", "15s", "--", "bash", "-c", run]);
    for index in 0..2 {
        scene.servers.server(index).kill().unwrap();
    }
    assert_eq!(job.wait().code(), Some(124));
    assert_eq!(scene.run("ls container.* 2>/dev/null || true"), (0, String::new()), "it goes on");
}
