//! The files in `deploy/` take a job that has started elsewhere as a success, and nothing else.

use std::process::Stdio;

use leasehold_test_servers::wait_until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::Scene;

const CRON_JOB: &str = include_str!("../../../deploy/job.yaml");
const SERVICE: &str = include_str!("../../../deploy/job.service");

/// A script that runs the `CronJob`'s command, with this as the program `nightly`.
fn pod(scene: &Scene, nightly: &str) -> String {
    std::fs::write(scene.dir.path().join("pod"), CRON_JOB.split_once("- |\n").unwrap().1).unwrap();
    std::fs::write(scene.dir.path().join("nightly"), format!("#!/bin/sh\n{nightly}\n")).unwrap();
    "chmod +x nightly; PATH=$PWD:$PATH exec sh pod".to_owned()
}

#[test]
fn the_cron_job_succeeds_after_a_start_and_fails_after_a_failure() {
    for (status, second) in [(0, 0), (3, 122)] {
        let scene = Scene::new();
        let pod = pod(&scene, &format!("echo ran >>log; exit {status}"));
        assert_eq!([scene.run(&pod).0, scene.run(&pod).0], [status, second]);
        assert_eq!(scene.read("log"), "ran\n");
    }
}

#[test]
fn the_cron_job_passes_its_stop_on() {
    let scene = Scene::new();
    let pod = pod(&scene, "trap 'exit 9' TERM; echo started >log; while :; do sleep 0.1; done");
    let mut pod = scene.shell(&pod).stderr(Stdio::null()).spawn().unwrap();
    wait_until("it runs", || scene.read("log") == "started\n").unwrap();
    kill(Pid::from_raw(pod.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert_eq!(pod.wait().unwrap().code(), Some(9));
}

#[test]
fn the_service_accepts_the_status_of_its_second_call() {
    let setting = |name: &str| SERVICE.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let call = setting("ExecStart=").replace("/usr/local/bin/nightly", "true").replace("/usr/local/bin/", "");
    let scene = Scene::new();
    assert_eq!([scene.run(&call).0, scene.run(&call).0], [0, setting("SuccessExitStatus=").parse().unwrap()]);
}
