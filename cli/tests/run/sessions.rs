//! A child with a session of its own is stopped with its parent, and a daemon is spared.
#![cfg(target_os = "linux")]

use crate::support::Scene;

/// Starts both, and waits for the child. That ignores SIGTERM.
const JOB: &str = r#"
    (setsid sh -c 'echo $$ >daemon; exec sleep 600' >/dev/null 2>&1 &)
    setsid sh -c 'trap "" TERM; echo $$ >child; exec sleep 600' >/dev/null 2>&1 &
    until [ -s daemon ] && [ -s child ]; do sleep 0.05; done
    echo started
    wait"#;
const ALIVE: &str = r#"leasehold run job -c 'for one in child daemon; do grep -qs ") [RS]" /proc/$(cat $one)/stat && echo $one; done; true'"#;

#[test]
fn the_child_has_ended_when_the_next_holder_begins() {
    std::thread::scope(|threads| {
        for way in ["revoke", "TERM", "KILL"] {
            threads.spawn(move || {
                let scene = Scene::new();
                let running = scene.start(&["run", "job", "--ttl", "4s", "--", "bash", "-c", JOB]);
                match way {
                    "revoke" => assert_eq!(scene.run("leasehold revoke job --reason stuck").0, 0),
                    signal => running.signal(signal),
                }
                assert_eq!(scene.run(ALIVE), (0, "daemon\n".to_owned()), "{way}");
            });
        }
    });
}
