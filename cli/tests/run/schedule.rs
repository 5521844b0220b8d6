//! Jobs that a schedule starts on several machines.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use crate::support::Scene;

/// Starts a short job on three machines, whose clocks differ by up to 0.9 s. Returns how often it ran.
fn starts(scene: &Scene, options: &str) -> usize {
    let script = format!(
        "for delay in 0 0.3 0.9; do (sleep $delay; leasehold run report {options} -- sh -c 'echo ran >>log') & done
         for job in $(jobs -p); do wait $job || test $? = 121; done"
    );
    let before = scene.read("log").lines().count();
    assert_eq!(scene.run(&script), (0, String::new()), "{options}");
    scene.read("log").lines().count() - before
}

#[test]
fn a_short_job_runs_once_in_the_fleet() {
    let scene = Scene::new();
    assert_eq!(starts(&scene, ""), 3, "a lease alone does not help");
    assert_eq!(starts(&scene, "--min-interval 5m"), 1);
    assert_eq!(starts(&scene, "--min-interval 5m"), 0, "the interval is not over");
    assert_eq!(starts(&scene, "--hold-at-least 5s --nonblock -E 0 2>/dev/null"), 1);
}

/// The outage is longer than a client waits for its first connections by default.
#[test]
fn a_job_outlasts_an_outage_at_its_start() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.pause().unwrap();
    }
    let job = scene
        .shell("exec leasehold run report --min-interval 1h -- echo ran 2>said")
        .stdout(Stdio::piped())
        .spawn();
    thread::sleep(Duration::from_millis(5_500));
    for server in scene.servers.servers() {
        server.resume().unwrap();
    }
    let output = job.unwrap().wait_with_output().unwrap();
    assert_eq!((output.status.code(), &*output.stdout), (Some(0), &b"ran\n"[..]), "{}", scene.read("said"));
    let said = scene.read("said");
    let waiting = said.lines().find(|line| line.contains("waiting for lease \"report\"; 127.0.0.1:"));
    assert!(waiting.is_some_and(|line| line.ends_with("; so no majority of endpoints votes")), "{said}");
}

#[test]
fn people_see_who_ran_a_job_last_and_how_it_ended() {
    let scene = Scene::new();
    let look = "leasehold status report";
    let (status, before) = scene.run(look);
    assert!(status == 0 && !before.contains("last run"), "{before}");
    let (status, text) =
        scene.run(&format!("leasehold run report --min-interval 1h -- sh -c '{look}; exit 3' || {look}"));
    let (during, after) = text.split_once("nobody holds it").unwrap();
    assert!(status == 0 && during.contains("ended        not yet: it is running"), "{text}");
    assert!(after.contains("by           sh on ") && after.contains("with status 3 after"), "{text}");
    let json = scene.run(&format!("{look} --json")).1;
    assert!(json.contains("\"exit_status\": 3"), "{json}");
}

#[test]
fn a_job_leaves_metrics_for_the_node_exporter() {
    let scene = Scene::new();
    let run = |script: &str| scene.run(&format!("leasehold run report --textfile report.prom -- {script}")).0;
    assert_eq!(run("true"), 0);
    let success = || scene.run("grep ^leasehold_job_last_success_timestamp_seconds report.prom");
    let first_success = success();
    let good = scene.read("report.prom");
    assert!(good.contains("leasehold_job_last_exit_status{name=\"report\"} 0\n"), "{good}");
    assert_eq!(run("sh -c 'sleep 1; exit 3'"), 3);
    let bad = scene.read("report.prom");
    assert!(bad.contains("leasehold_job_last_exit_status{name=\"report\"} 3\n"), "{bad}");
    assert_eq!(success(), first_success, "it has not succeeded since");
}

/// Only a job that ran has an end.
#[test]
fn a_call_that_ran_nothing_leaves_the_metrics_alone() {
    let scene = Scene::new();
    let holder = scene.start(&["run", "report", "--", "sh", "-c", "echo started; sleep 60"]);
    let script =
        "leasehold run report --textfile report.prom -- true & sleep 1; kill $!; wait $! || test $? = 143
        leasehold run report --textfile report.prom -- ./missing 2>/dev/null || test $? = 127; ls";
    assert_eq!(scene.run(script), (0, String::new()));
    drop(holder);
}

/// A deployment is half finished on the first machine.
#[test]
fn a_machine_that_cannot_run_a_job_leaves_it_to_the_others() {
    let scene = Scene::new();
    let files = "printf '#!/missing/python\n' >script; printf '#!/usr/bin/env missing\n' >env
        echo >text; mkdir folder; head -c 2000 /dev/urandom >noise
        patch() { cp /bin/true $1; printf \"$3\" | dd of=$1 bs=1 seek=$2 conv=notrunc status=none; }
        patch other-machine 18 '\\xb7'; patch no-loader $(grep -abo -m1 /ld- /bin/true | cut -d: -f1) /no-
        chmod +x script env noise";
    assert_eq!(scene.run(files).0, 0);
    let missing = ["missing", "./missing", "./script", "./env", "./no-loader"].map(|program| (program, 127));
    let refused = ["./text", "./folder", "./noise", "./other-machine"].map(|program| (program, 126));
    for (program, status) in missing.into_iter().chain(refused) {
        let (found, said) = scene.run(&format!("leasehold run report --min-interval 1h -- {program}"));
        assert!(found == status && said.contains(&format!("cannot run {program}")), "{found}, {said}");
    }
    assert_eq!(scene.run("leasehold run report --min-interval 1h -- echo ran"), (0, "ran\n".to_owned()));
}

#[test]
fn a_job_starts_again_after_its_interval_even_if_it_crashed() {
    let scene = Scene::new();
    let script =
        "leasehold run report --min-interval 1s -- sh -c 'echo ran; kill -9 $$' || test $? = 137; sleep 1.1";
    assert_eq!(scene.run(&format!("{script}; {script}")).1, "ran\nran\n");
}
