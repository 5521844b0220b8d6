//! `leasehold` as the first process of a container, with a full disk, and without `/proc`.

use leasehold_test_servers::skip;

use crate::support::Scene;

#[test]
fn the_first_process_of_a_container_is_no_danger_to_the_others() {
    let scene = Scene::new();
    let first = "unshare -Urpf --kill-child --mount-proc setsid";
    if scene.run(&format!("{first} true")).0 != 0 {
        return skip("this user cannot start a container; allow user namespaces");
    }
    let doctor = "sh -c '(sleep 1; kill 1) & exec leasehold doctor --wait --endpoints redis://127.0.0.1:1'";
    let full = "sh -c 'mount -t tmpfs -o size=16k none /mnt; TMPDIR=/mnt exec leasehold run job --output-on-failure -c \"$0\"'";
    let cases = [
        ("leasehold run job -- sh -c 'kill -INT $$'", 130, ""),
        ("leasehold run job -- sh -c 'kill -TERM 1; sleep 60'", 143, ""),
        (doctor, 143, ""),
        ("leasehold run job -c '(sleep 0.1 &); sleep 0.5; ! grep State:.Z /proc/*/status'", 0, ""),
        // Only the command stops. Nobody would continue the other process.
        (
            "leasehold run job -c 'setsid sleep 60 & kill -TSTP $$; grep State /proc/$!/status'",
            0,
            "(sleeping)",
        ),
        (&format!("{full} 'seq 9000; exit 3'"), 3, "\n9000\n"),
    ];
    for (command, status, text) in cases {
        let (found, said) = scene.run(&format!("{first} {command}"));
        assert!(found == status && said.contains(text), "{command}: {found}, {said}");
    }
}

#[test]
fn a_machine_whose_watchdogs_cannot_start_leaves_a_scheduled_job_to_the_others() {
    let scene = Scene::new();
    let without_proc =
        |command: &str| scene.run(&format!("unshare -Urm sh -c 'mount -t tmpfs none /proc && {command}'"));
    if without_proc("true").0 != 0 {
        return skip("this user cannot start a container; allow user namespaces");
    }
    let job = "leasehold run report --min-interval 1h -- echo ran";
    let (status, said) = without_proc(job);
    assert!(
        status == 126 && said.contains("watchdogs did not start") && said.contains("/proc"),
        "{status}: {said}"
    );
    assert_eq!(scene.run(job), (0, "ran\n".to_owned()));
}
