//! Only as many commands run at the same time as allowed.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use crate::support::Scene;

#[test]
fn two_shells_exclude_each_other_while_an_endpoint_is_killed() {
    let mut scene = Scene::new();
    // `mkdir` fails if another command is running.
    let work = "for _ in $(seq 12); do leasehold run job -- sh -c 'mkdir busy && sleep 0.02 && echo done >>log && rmdir busy'; done";
    let mut shells = [scene.shell(work).spawn().unwrap(), scene.shell(work).spawn().unwrap()];
    while scene.read("log").lines().count() < 6 {
        thread::sleep(Duration::from_millis(5));
    }
    scene.servers.server(0).kill().unwrap();
    for shell in &mut shells {
        assert!(shell.wait().unwrap().success());
    }
    assert_eq!(scene.read("log").lines().count(), 24);
}

#[test]
fn as_many_run_at_a_time_as_are_let() {
    let scene = Scene::new();
    let hold = ["run", "job", "--holders", "2", "--", "sh", "-c", "echo $LEASEHOLD_NAME; sleep 60"];
    let (first, second) = (scene.start(&hold), scene.start(&hold));
    let mut names = [&*first.line, &*second.line];
    names.sort_unstable();
    assert_eq!(names, ["job.1", "job.2"]);
    assert_eq!(scene.run("leasehold run job --holders 2 -n -- true 2>/dev/null").0, 122);
    let mut third = scene.shell("exec leasehold run job --holders 2 -- sh -c 'echo $LEASEHOLD_NAME'");
    let third = third.stdout(Stdio::piped()).spawn().unwrap();
    second.signal("TERM");
    let third = third.wait_with_output().unwrap();
    assert!(third.status.success() && String::from_utf8_lossy(&third.stdout).trim_end() == second.line);
}

#[test]
fn callers_that_name_another_number_of_holders_are_told() {
    let scene = Scene::new();
    let hold =
        |options: &str| scene.start(&["run", "import", options, "--", "sh", "-c", "echo on; sleep 60"]);
    let mut one = hold("--holders=1");
    let (status, said) = scene.run("leasehold run import --holders 2 -- true");
    assert!(status == 0 && said.contains("another lease \"import\" is held by sh on "), "{said}");
    one.signal("TERM");
    one.wait();
    let _two = hold("--holders=2");
    assert!(scene.run("leasehold status import").1.contains("import."));
    let (status, said) =
        scene.run("leasehold revoke import --reason test; leasehold status import --exit-code");
    assert!(status == 1 && said.contains("not revoked"), "{status}, {said}");
    let later =
        "leasehold run import --holders 2 -- sh -c 'until grep -q another said; do sleep 0.1; done' 2>said &
        told=$!; leasehold run import -- sleep 60 & wait $told; kill $!";
    assert_eq!(scene.run(later).0, 0);
}

#[test]
fn callers_that_leave_out_the_namespace_are_refused() {
    let scene = Scene::new();
    let script = r#"
        printf 'LEASEHOLD_ENDPOINTS=%s\nLEASEHOLD_NAMESPACE="shop"\n' $LEASEHOLD_ENDPOINTS >settings
        export LEASEHOLD_CONFIG=settings
        (unset LEASEHOLD_ENDPOINTS; leasehold members new; exec leasehold run backup -- sleep 60) >/dev/null &
        until LEASEHOLD_NAMESPACE=shop leasehold status backup --exit-code >/dev/null; do sleep 0.05; done
        for command in 'run backup -- true' 'status backup' 'revoke backup --reason test'; do
            leasehold $command 2>&1 | grep -o 'settings names the namespace "shop"'
        done
        kill $!"#;
    assert_eq!(scene.run(script).1.lines().count(), 3);
}

#[test]
fn people_see_that_many_wait() {
    let scene = Scene::new();
    let script = "leasehold run job -- bash -c 'for _ in $(seq 10); do LEASEHOLD_RUN= leasehold run job -- true & done
        until leasehold status job | grep \"many wait\"; do sleep 0.1; done'; leasehold status job --exit-code >/dev/null";
    let (status, said) = scene.run(script);
    assert!(said.contains("--nonblock") && [0, 3].contains(&status), "{status}, {said}");
}
