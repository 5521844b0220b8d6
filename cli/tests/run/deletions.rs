//! Deleting keys frees no lease.

use std::process::Stdio;

use leasehold_test_servers::wait_until;

use crate::shell::{Shell, Told as _};
use crate::support::Scene;

/// The holder outlasts its TTL after the deletion, and fails if the waiter has run by then.
fn assert_waiter_runs_after_holder(deletion: &str) {
    let scene = Scene::new();
    let shell = Shell::new(scene.servers.urls().join(","));
    let hold = "echo holds; until test -e deleted; do sleep 0.05; done; sleep 4; ! test -e waiter";
    let mut holder = scene.start(&["run", "job", "--ttl", "3s", "--", "sh", "-c", hold]);
    let mut waiter = scene.shell("exec leasehold run job --wait 60s -- touch waiter");
    let mut waiter = waiter.stderr(Stdio::null()).spawn().unwrap();
    wait_until("it waits", || shell.ok("status job").contains("waiting      1")).unwrap();

    for server in scene.servers.servers() {
        server.ask(deletion).unwrap();
    }
    shell.exits(122, "run job --nonblock -- true").has("is held");
    shell.ok("run other --nonblock -- true");
    shell.ok("status job --exit-code").has("job: held").lacks("does not vote");
    std::fs::write(scene.dir.path().join("deleted"), "").unwrap();
    assert!(holder.wait().success());
    assert!(waiter.wait().unwrap().success() && scene.dir.path().join("waiter").exists());
}

#[test]
fn del_frees_no_lease() {
    assert_waiter_runs_after_holder("DEL lh:lock:job lh:grace:job lh:fence:max lh:member");
}

#[test]
fn flushall_frees_no_lease() {
    assert_waiter_runs_after_holder("FLUSHALL");
}
