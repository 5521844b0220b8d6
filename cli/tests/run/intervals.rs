//! Jobs with `--min-interval`.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use crate::support::Scene;

const NIGHTLY: &str = "leasehold run report --min-interval 1h";

/// Gives every server the record of a start, as if that were `age_s` old and lasted `lifetime_s` in all.
fn plant_start(scene: &Scene, age_s: u64, lifetime_s: u64) {
    let mark = format!("period={} lifetime={} first=0", lifetime_s * 10_000 / 9, lifetime_s * 1_000);
    for server in scene.servers.servers() {
        let left_ms = ((lifetime_s - age_s) * 1_000).to_string();
        server.command(&["FCALL", "lh_write", "0", "lh@0", "lh:started:report", &mark, &left_ms]).unwrap();
    }
}

#[test]
fn one_machine_runs_the_job_and_its_next_step_and_the_others_say_nothing() {
    let scene = Scene::new();
    for (name, options) in [("waiting", ""), ("hurried", "--nonblock")] {
        let script = format!(
            "for machine in 1 2 3; do
                 (leasehold run {name} --min-interval 1h {options} -- echo ran && echo next || echo $? >>{name}) &
             done; wait"
        );
        assert_eq!(scene.run(&script), (0, "ran\nnext\n".to_owned()), "{options}");
        assert_eq!(scene.read(name), "121\n121\n");
    }
    let shown = scene.run("leasehold status waiting").1;
    assert!(shown.contains("with status 0") && shown.contains("next start   in 1 h at"), "{shown}");
}

#[test]
fn the_conflict_exit_code_replaces_121() {
    let scene = Scene::new();
    plant_start(&scene, 60, 3_600);
    for status in [0, 122] {
        assert_eq!(scene.run(&format!("{NIGHTLY} -E {status} -- echo ran")), (status, String::new()));
    }
}

#[test]
fn the_age_of_the_last_start_decides_and_a_near_miss_is_told_without_a_terminal() {
    let scene = Scene::new();
    let call = |age_min: u64| {
        plant_start(&scene, age_min * 60, 77_760);
        scene.run(&format!("{NIGHTLY} -- echo ran"))
    };
    assert_eq!(call(55), (121, String::new()));
    let (status, said) = call(58);
    assert!(status == 121 && said.lines().count() == 1 && said.contains("skips every other run"), "{said}");
    assert_eq!(call(61), (0, "ran\n".to_owned()));
}

#[test]
fn a_call_that_connects_for_longer_than_its_interval_does_not_know_the_last_start() {
    let scene = Scene::new();
    scene.servers.servers().iter().for_each(|server| server.pause().unwrap());
    let call = |what: &str| {
        let script = format!(
            "exec leasehold run {what} --min-interval 1s --wait 1m --on-unknown {what} -- echo ran 2>{what}"
        );
        scene.shell(&script).stdout(Stdio::piped()).spawn().unwrap()
    };
    let calls = [call("run"), call("skip")];
    // They say so after three seconds.
    let is_waiting = |_| {
        thread::sleep(Duration::from_millis(100));
        ["run", "skip"].iter().all(|file| scene.read(file).contains("waiting for lease"))
    };
    assert!((0..600).any(is_waiting));
    scene.servers.servers().iter().for_each(|server| server.resume().unwrap());
    let ends = calls.map(|call| call.wait_with_output().unwrap()).map(|end| (end.status.code(), end.stdout));
    assert_eq!(ends, [(Some(0), b"ran\n".to_vec()), (Some(122), Vec::new())]);
    for said in [scene.read("run"), scene.read("skip")] {
        assert!(said.contains("could not read its last start for longer than its interval"), "{said}");
    }
    assert!(scene.read("skip").contains("its own line once with --on-unknown run"));
}

#[test]
fn a_run_that_an_overrun_cancels_names_the_holder() {
    let scene = Scene::new();
    let _overrun = scene.start(&["run", "report", "--", "sh", "-c", "echo started; sleep 60"]);
    for options in ["--min-interval 2s", "--min-interval 1h --nonblock"] {
        let (status, said) = scene.run(&format!("leasehold run report {options} -- echo ran"));
        let told = "this run of job \"report\" is skipped, because its lease was still held by sh on ";
        assert!(status == 122 && said.contains(told) && said.contains(", process "), "{options}: {said}");
    }
}

#[test]
fn the_interval_is_never_written_as_the_period() {
    let scene = Scene::new();
    let period = |name: &str, options: &str| {
        let script = format!(
            "leasehold run {name} {options} --textfile job.prom -- true; grep ^leasehold_job_period job.prom"
        );
        scene.run(&script).1.rsplit(' ').next().unwrap().to_owned()
    };
    assert_eq!(period("new", "--min-interval 1h"), "86400\n");
    assert_eq!(scene.run("echo 'leasehold_job_period_seconds{name=\"old\"} 300' >job.prom").0, 0);
    assert_eq!(period("old", "--min-interval 2m"), "300\n");
    assert!(scene.read("job.prom").contains("leasehold_job_last_exit_status{name=\"old\"} 0"));
}

#[test]
fn wrong_options_are_refused_and_the_help_warns() {
    let scene = Scene::new();
    for (options, status, text) in [
        ("--min-interval 1h --holders 2", 125, "cannot be used with"),
        ("--on-unknown skip", 125, "--min-interval"),
        ("--min-interval 32d", 125, "is 32 days; it must be 1 s to 31 days"),
        ("--min-interval 500ms", 125, "is 500 ms; it must be 1 s to 31 days"),
        ("--help", 0, "WOULD SKIP EVERY OTHER RUN"),
    ] {
        let (found, said) = scene.run(&format!("leasehold run report {options} -- true"));
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        assert!(found == status && said.contains(text), "{options}: {found}, {said}");
    }
}
