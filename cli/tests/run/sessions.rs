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

/// The job starts workers without a pause, so one of them is always about to leave the group.
#[test]
fn a_child_that_starts_its_session_just_as_the_stop_begins_is_stopped_too() {
    const FORKS: &str = r#"
        $| = 1; $SIG{CHLD} = "IGNORE"; $SIG{TERM} = sub { $$ == $first and POSIX::_exit(0) }; $first = $$;
        for $count (1 .. 400) {
            unless (fork) { select undef, undef, undef, 0.01; setsid; exec "sleep", "600" }
            print "started\n" if $count == 20;
            select undef, undef, undef, 0.002;
        }
        sleep 600"#;
    const WORKERS: &str = r#"leasehold run job -c 'for one in /proc/[0-9]*; do
        [ $one/cwd -ef . ] && grep -s "(sleep) [RST]" $one/stat; done; true'"#;
    std::thread::scope(|threads| {
        for way in ["TERM", "KILL"] {
            threads.spawn(move || {
                let scene = Scene::new();
                let running =
                    scene.start(&["run", "job", "--ttl", "4s", "--", "perl", "-MPOSIX", "-e", FORKS]);
                running.signal(way);
                assert_eq!(scene.run(WORKERS), (0, String::new()), "{way}");
            });
        }
    });
}

/// `su` suspends itself when it sees that, and would never clean up.
#[test]
fn no_parent_sees_its_child_suspended_by_the_stop() {
    const PARENT: &str = r#"
        $| = 1; $SIG{TERM} = "IGNORE";
        unless ($child = fork) { $SIG{TERM} = "DEFAULT"; print "started\n"; sleep 600 }
        waitpid $child, WUNTRACED;
        exit(WIFSTOPPED(${^CHILD_ERROR_NATIVE}) ? 1 : 7)"#;
    let scene = Scene::new();
    for _ in 0..5 {
        let mut running = scene.start(&["run", "job", "--", "perl", "-MPOSIX", "-e", PARENT]);
        running.signal("TERM");
        assert_eq!(running.wait().code(), Some(7));
    }
}
