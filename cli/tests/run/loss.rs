//! A command never outlives its lease, whatever happens to `leasehold`.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;
use std::time::{Duration, Instant};

use leasehold_test_servers::Tool;

use crate::support::{Running, Scene};

/// A shell that ignores SIGTERM, as do its children. They keep the file `alive` locked until all of them have
/// ended, and `beats` grows while they run.
const STUBBORN: &str = "exec 9>alive; flock 9; trap '' TERM; echo >beats; echo started
    sleep 60 & for _ in $(seq 3000); do echo >>beats; sleep 0.02; done";
/// Runs as the next holder. Fails if a process of the command above still runs, or never ends. One that is stopped
/// keeps its files until the watchdog has found the others and killed it, which may take longer than the lease.
const NEXT: &str = "leasehold run job -c 'before=$(wc -c <beats); flock --wait 30 alive true && test $(wc -c <beats) = $before'";

/// A watchdog has a twentieth of the TTL to act: 300 ms, which a busy machine keeps.
fn stubborn(scene: &Scene) -> Running {
    scene.start(&["run", "job", "--ttl", "6s", "--", "bash", "-c", STUBBORN])
}

#[test]
fn no_process_runs_when_the_next_holder_starts_if_leasehold_is_killed() {
    let scene = Scene::new();
    let first = stubborn(&scene);
    first.signal("KILL");
    assert_eq!(scene.run(NEXT), (0, String::new()));
}

#[test]
fn no_process_runs_when_the_next_holder_starts_if_leasehold_is_stopped() {
    let scene = Scene::new();
    let mut first = stubborn(&scene);
    first.signal("STOP");
    assert_eq!(scene.run(NEXT), (0, String::new()));
    first.signal("CONT");
    assert_eq!(first.wait().code(), Some(124));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the tools of Linux")]
fn one_watchdog_is_enough() {
    std::thread::scope(|scope| {
        for (watchdog, signal) in [(0, "KILL"), (1, "KILL"), (0, "STOP"), (1, "STOP")] {
            scope.spawn(move || {
                let scene = Scene::new();
                let first = stubborn(&scene);
                first.signal_watchdog(watchdog, signal);
                first.signal(signal);
                assert_eq!(scene.run(NEXT), (0, String::new()), "{watchdog}, {signal}");
            });
        }
    });
}

/// As after a pause of the machine. The command must not get another moment to run.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the tools of Linux")]
fn a_watchdog_that_acts_after_the_lease_does_not_wake_a_stopped_command() {
    let scene = Scene::new();
    let command =
        "exec 9>alive; flock 9; trap 'echo woke >log' CONT TERM; echo $$; while :; do sleep 60 & wait; done";
    let first = scene.start(&["run", "job", "--ttl", "3s", "--", "bash", "-c", command]);
    first.signal("STOP");
    (0..2).for_each(|index| first.signal_watchdog(index, "STOP"));
    assert_eq!(scene.run(&format!("kill -STOP {}; leasehold run job -- true", first.line)).0, 0);
    first.signal_watchdog(0, "CONT");
    assert_eq!((scene.run("flock --wait 30 alive true").0, &*scene.read("log")), (0, ""));
}

#[test]
#[ignore = "needs procps: make trials"]
fn who_kills_all_that_is_called_leasehold_leaves_the_watchdogs() {
    let Some(_) = Tool::Pgrep.or_skip() else { return };
    let scene = Scene::new();
    let script =
        "leasehold run job -- sh -c 'pgrep -P $PPID -f \"leasehold|job\" | grep -vx $$ || echo none'";
    assert_eq!(scene.run(script), (0, "none\n".to_owned()));
}

#[test]
#[ignore = "needs procps: make trials"]
fn a_command_without_watchdogs_is_stopped_and_people_are_told() {
    let Some(_) = Tool::Pgrep.or_skip() else { return };
    let scene = Scene::new();
    let (status, said) =
        scene.run("leasehold run job -- sh -c 'pkill -KILL -P $PPID -x lh-watchdog; exec sleep 60'");
    assert!(status == 143 && said.contains("both watchdogs were killed"), "{status}, {said}");
}

#[test]
fn a_command_that_ignores_sigterm_is_killed_when_its_lease_cannot_be_renewed() {
    let mut scene = Scene::new();
    let mut first = stubborn(&scene);
    for index in 0..2 {
        scene.servers.server(index).kill().unwrap();
    }
    assert_eq!(first.wait().code(), Some(124));
    assert_eq!(scene.run("flock --nonblock alive true").0, 0, "a child is left");
}

#[test]
#[ignore = "needs procps: make trials"]
fn a_command_that_was_stopped_for_longer_than_the_ttl_goes_on_if_its_lease_was_renewed() {
    let Some(_) = Tool::Pgrep.or_skip() else { return };
    let scene = Scene::new();
    let stop = "sleep 0.3; kill -STOP -- -$group; sleep 5.5; kill -CONT -- -$group";
    let command = format!(
        "export group=$(ps -o pgid= $$ | tr -d ' '); setsid --wait bash -c '{stop}'; sleep 1; echo done"
    );
    let mut job = scene.shell("exec leasehold run job --ttl 5s -- bash -c \"$0\"");
    let output = job.arg(command).output().unwrap();
    assert_eq!((output.status.code(), &*output.stdout), (Some(0), &b"done\n"[..]), "{output:?}");
}

#[test]
fn a_command_may_clean_up_when_its_lease_is_about_to_end() {
    let scene = Scene::new();
    let polite = "trap 'echo cleaned; exit 7' TERM; echo started; while :; do sleep 0.01; done";
    let mut first = scene.start(&["run", "job", "--ttl", "3s", "--", "bash", "-c", polite]);
    first.signal("STOP");
    let mut rest = String::new();
    first.output.read_line(&mut rest).unwrap();
    first.signal("CONT");
    assert_eq!((rest.trim_end(), first.wait().code()), ("cleaned", Some(124)));
}

#[test]
fn what_a_command_leaves_behind_ends_with_the_lease() {
    let scene = Scene::new();
    let (status, text) =
        scene.run("leasehold run job -- bash -c 'exec 9>alive; flock 9; sleep 60 >&- 2>&- & exit 3'");
    assert!(status == 3 && text.contains("left sleep ("), "{status}, {text}");
    assert_eq!(scene.run("leasehold run job -- flock --nonblock alive true"), (0, String::new()));
}

/// The daemon keeps the inherited output open. Waiting for it would last until somebody stops it.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the tools of Linux")]
fn a_daemon_that_a_command_starts_is_not_waited_for() {
    let scene = Scene::new();
    let began = Instant::now();
    let start = "leasehold run job -- bash -c 'setsid sleep 8 >/dev/null 2>&1 & exit 3'";
    assert_eq!(scene.run(start), (3, String::new()));
    assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
}

/// A script must not continue as if the work were done.
#[test]
fn a_command_that_ends_well_when_it_is_told_to_stop_was_stopped_all_the_same() {
    let mut scene = Scene::new();
    let polite = "trap 'echo cleaned; exit 0' TERM; echo started; while :; do sleep 0.01; done";
    let script = format!("leasehold run job --ttl 3s -- bash -c \"{polite}\" 2>said; echo went on");
    let mut shell = scene.shell(&script).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(shell.stdout.take().unwrap());
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    for index in 0..2 {
        scene.servers.server(index).kill().unwrap();
    }
    let mut rest = String::new();
    output.read_to_string(&mut rest).unwrap();
    assert_eq!(
        (line.as_str(), rest.as_str(), shell.wait().unwrap().code()),
        ("started\n", "cleaned\n", Some(124))
    );
    let said = scene.read("said");
    assert!(
        said.contains("stopped on this machine") && said.contains("; so no majority of endpoints votes"),
        "{said}"
    );
}

/// With such a long TTL, only the revocation can end the command within a few seconds.
#[test]
fn a_command_whose_lease_is_revoked_may_clean_up() {
    let scene = Scene::new();
    let polite = "trap 'sleep 0.5; echo cleaned; exit 0' TERM; echo started; while :; do sleep 0.01; done";
    let mut first = scene.start(&["run", "job", "--ttl", "5s", "--", "bash", "-c", polite]);
    assert_eq!(scene.run("leasehold revoke job --reason 'it is stuck' --wait >/dev/null").0, 0);
    assert_eq!(scene.run("leasehold run job -n -- true"), (0, String::new()), "the next one need not wait");
    let mut rest = String::new();
    first.output.read_line(&mut rest).unwrap();
    assert_eq!((rest.trim_end(), first.wait().code()), ("cleaned", Some(124)));
}

/// The command ignores SIGTERM, so only the end of the lease ends it.
#[test]
fn a_command_that_does_not_clean_up_after_a_revocation_ends_before_the_next_holder_starts() {
    let scene = Scene::new();
    let mut first = stubborn(&scene);
    assert_eq!(scene.run("leasehold revoke job --reason 'it is stuck' >/dev/null").0, 0);
    assert_eq!(scene.run(NEXT), (0, String::new()));
    assert_eq!(first.wait().code(), Some(124));
}
