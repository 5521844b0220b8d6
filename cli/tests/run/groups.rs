//! Processes that leave the command's process group still belong to the command.

use std::time::{Duration, Instant};

use crate::support::{Running, Scene};

/// `su` does this. It passes signals on itself, and `setsid` does not.
const LIKE_SU: &str = "trap : TERM; setsid --wait bash -c \"$0\"";

/// Ways to run the shell text `$0` outside of the own process group.
const WAYS: [&str; 7] = [
    "exec timeout 60 bash -c \"$0\"",
    "timeout 60 bash -c \"$0\"; echo went on >>log",
    "set -m; bash -c \"$0\" & wait",
    "timeout 60 env -i \"PATH=$PATH\" bash -c \"$0\"",
    "leasehold run inner --ttl 12s -- bash -c \"$0\"",
    LIKE_SU,
    "exec setsid bash -c \"$0\"",
];

/// Runs the text in each way, under a lease of its own. The text keeps the file with the lease's name locked
/// until its last process has ended.
fn start_all(scene: &Scene, ways: &[&str], text: &str) -> Vec<(String, Running)> {
    let start = |(index, way): (usize, &&str)| {
        let name = format!("job{index}");
        let text = format!("exec 9>{name}; flock 9; {text}");
        let running = scene.start(&["run", &name, "--ttl", "8s", "--", "bash", "-c", way, &text]);
        (name, running)
    };
    ways.iter().enumerate().map(start).collect()
}

const STUBBORN: &str = "trap '' TERM; echo started; sleep 60 & sleep 60; sleep 60";

#[test]
fn they_end_before_the_next_holder_starts_if_leasehold_is_killed() {
    // A session for each, as under cron: searching the processes of all other tests may outlast the lease.
    let scene = Scene { launcher: "setsid", ..Scene::new() };
    let jobs = start_all(&scene, &WAYS, STUBBORN);
    // One watchdog is enough.
    jobs[0].1.signal_watchdog(0, "KILL");
    jobs[1].1.signal_watchdog(1, "KILL");
    jobs.iter().for_each(|(_, running)| running.signal("KILL"));
    for (name, _) in &jobs {
        let next = format!("leasehold run {name} -- flock --nonblock {name} true");
        assert_eq!(scene.run(&next), (0, String::new()), "{name}");
    }
    assert_eq!(scene.read("log"), "", "the script went on after its child was killed");
}

/// After a pause, or on a very busy machine, no time is left to look for them.
#[test]
fn they_end_even_if_a_watchdog_acts_after_the_end_of_the_lease() {
    let scene = Scene::new();
    let jobs = start_all(&scene, &WAYS, STUBBORN);
    for (_, running) in &jobs {
        running.signal("STOP");
        (0..2).for_each(|index| running.signal_watchdog(index, "STOP"));
    }
    for (name, running) in &jobs {
        assert_eq!(scene.run(&format!("leasehold run {name} -- true")).0, 0);
        running.signal_watchdog(0, "CONT");
        assert_eq!(scene.run(&format!("flock --wait 10 {name} true")).0, 0, "{name}: a process is left");
    }
}

#[test]
fn they_end_when_the_lease_is_lost() {
    let mut scene = Scene::new();
    let jobs = start_all(&scene, &WAYS, STUBBORN);
    for index in 0..2 {
        scene.servers.server(index).kill().unwrap();
    }
    let lost = Instant::now();
    for (name, mut running) in jobs {
        assert_eq!(running.wait().code(), Some(124), "{name}");
        assert_eq!(scene.run(&format!("flock --nonblock {name} true")).0, 0, "{name}: a process is left");
    }
    // After a minute, `timeout` would end some of them with the same status.
    assert!(lost.elapsed() < Duration::from_secs(40), "{:?}", lost.elapsed());
}

#[test]
fn they_get_signals_and_may_clean_up() {
    let scene = Scene::new();
    let polite = "trap 'sleep 0.3; echo cleaned >>log; exit' TERM; echo started; for _ in $(seq 400); do sleep 0.05; done";
    // leasehold leaves it to `su` to pass the signal on, which its stand-in does not do.
    let ways = Vec::from_iter(WAYS.into_iter().filter(|way| *way != LIKE_SU));
    let jobs = start_all(&scene, &ways, polite);
    jobs.iter().for_each(|(_, running)| running.signal("TERM"));
    for (name, mut running) in jobs {
        running.wait();
        assert_eq!(scene.run(&format!("flock --nonblock {name} true")).0, 0, "{name}: a process is left");
    }
    assert_eq!(scene.read("log"), "cleaned\n".repeat(ways.len()));
}

/// Some programs abort when they get a signal for the second time.
#[test]
fn a_nested_command_gets_each_signal_once() {
    let scene = Scene::new();
    let count = "trap 'echo got one >>log' TERM; echo started; for _ in $(seq 20); do sleep 0.05; done";
    let inner = ["leasehold", "run", "inner", "--", "bash", "-c", count];
    let mut outer = scene.start(&[&["run", "outer", "--"], &inner[..]].concat());
    outer.signal("TERM");
    assert_eq!((outer.wait().code(), &*scene.read("log")), (Some(0), "got one\n"));
}

/// Programs in Python close inherited files when they start others.
#[test]
fn a_process_that_closes_inherited_files_may_end_by_itself() {
    let scene = Scene::new();
    let close = "for fd in $(ls /proc/$$/fd); do ((fd < 3)) || eval \"exec $fd>&-\"; done";
    let command = format!("{close}; (sleep 0.4; echo done >>log) & exit 3");
    let output = scene.shell("exec leasehold run job -- bash -c \"$0\"").arg(command).output().unwrap();
    assert_eq!((output.status.code(), &*scene.read("log")), (Some(3), "done\n"), "{output:?}");
}
