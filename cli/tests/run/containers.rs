//! `leasehold` as the first process of a container, with a full disk, and without a `/proc` that shows its processes.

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

#[test]
fn nothing_starts_beside_the_proc_of_another_namespace() {
    let scene = Scene::new();
    if scene.run("unshare -Urpf --mount-proc true").0 != 0 {
        return skip("this user cannot start a container; allow user namespaces");
    }
    for words in ["run job", "elect job", "run job --min-interval 1h"] {
        let (status, said) = scene.run(&format!("unshare -Urpf leasehold {words} -- touch ran"));
        assert!(status == 126 && said.contains("`unshare --mount-proc`"), "{words}: {status}, {said}");
    }
    let advised = "unshare -Urpf --mount-proc leasehold run job --min-interval 1h -- ls";
    assert_eq!(scene.run(advised), (0, String::new()));
}

/// A program that its user may not read is hidden from that user, like one with a set-id bit.
#[test]
fn a_hidden_job_is_cut_off_with_its_workers_and_is_no_success() {
    let scene = Scene::new();
    let hiding = |command: &str| {
        scene.run(&format!(
            "unshare -pfm sh -ec 'mount -t proc -o hidepid=2 proc /proc
            setpriv --reuid=65534 --regid=65534 --clear-groups {command}'"
        ))
    };
    if hiding("true").0 != 0 {
        return skip("this user cannot mount /proc, or become another user; run the tests as root");
    }
    let files = r#"chmod 777 .; cp $(command -v leasehold) .; install -m 111 /bin/bash hidden
        cat >job <<'END'
            (setsid ./hidden -c 'trap "" TERM; echo $$ >worker; while :; do sleep 0.1; done' & wait) &
            until [ -s worker ]; do sleep 0.05; done
            test ! -e /proc/$(cat worker)
            ./leasehold revoke job --reason test
            exec ./hidden -c 'trap "exit 0" TERM; sleep 600 & wait'
END
        cat >play <<'END'
            ./leasehold run job --ttl 6s -- sh -e job
            echo "status $?"
            for _ in $(seq 100); do kill -0 $(cat worker) || exit 0; sleep 0.1; done
            exit 1
END"#;
    assert_eq!(scene.run(files), (0, String::new()));
    let (status, said) = hiding("sh play");
    assert!(status == 0 && said.contains("status 124"), "{status}: {said}");
}
