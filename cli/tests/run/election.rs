//! One instance runs, and another machine takes over if it ends.

use crate::support::Scene;

#[test]
fn the_next_machine_leads_when_the_leader_is_killed_or_its_command_ends() {
    let scene = Scene::new();
    let script = "exec 9>alive; flock --nonblock 9 || echo two lead >>log; echo leads; sleep 60";
    let arguments = ["elect", "relay", "--ttl", "6s", "--", "bash", "-c", script];
    let first = scene.start(&arguments);
    std::thread::scope(|scope| {
        let second = scope.spawn(|| scene.start(&arguments));
        first.signal("KILL");
        let mut second = second.join().unwrap();
        assert_eq!(second.line, "leads");
        second.signal("TERM");
        assert_eq!(second.wait().code(), Some(143));
    });
    assert_eq!(scene.read("log"), "");
}

#[test]
fn a_command_that_ends_is_started_again() {
    let scene = Scene::new();
    let mut leader = scene.start(&["elect", "relay", "--", "sh", "-c", "echo leads; exit 1"]);
    let mut again = String::new();
    std::io::BufRead::read_line(&mut leader.output, &mut again).unwrap();
    assert_eq!(again, "leads\n");
    leader.signal("TERM");
    leader.wait();
}

#[test]
fn a_command_that_keeps_failing_is_started_less_and_less_often() {
    let scene = Scene::new();
    let script = "leasehold elect relay -- false 2>said & until grep -q 'in 2 s' said; do sleep 0.05; done
        kill $!; wait $! || true; cat said";
    let said = scene.run(script).1;
    assert!(said.contains("this one starts it again in 1 s") && !said.contains("in 4 s"), "{said}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the tools of Linux")]
fn a_service_that_is_told_to_reload_stays_in_the_election() {
    let scene = Scene::new();
    let script = r#"
        lead() {
            exec setsid leasehold elect relay -- bash -c "sleep 60 & trap 'sleep 0.1; kill \$! && exit 1' HUP; echo $1 leads >>log; while :; do sleep 0.05; done"
        }
        lead first & first=$!
        until grep -q 'first leads' log; do sleep 0.05; done
        lead second & second=$!
        until leasehold status relay | grep -q 'waiting  *1'; do sleep 0.05; done
        kill -HUP $second $first
        until grep -q 'second leads' log; do sleep 0.05; done
        kill $second
        until [[ $(grep -c 'first leads' log) == 2 ]]; do sleep 0.05; done
        kill $first"#;
    assert_eq!(scene.run(script).0, 0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the tools of Linux")]
fn a_daemon_is_stopped_before_the_lease_is_released_even_without_its_environment() {
    let scene = Scene::new();
    let script = r#"
        sleep 600 >/dev/null 2>&1 &
        echo $! >bystander
        daemon='(setsid env -i sh -c "echo \$\$ >daemon; exec sleep 600" &); until [ -s daemon ]; do sleep 0.05; done'
        (sleep 600 & echo $! >earlier; sleep 0.1; exec leasehold elect lb -- bash -c "$daemon") >/dev/null 2>said &
        until [ -s daemon ]; do sleep 0.05; done
        leasehold run lb -c 'for process in daemon earlier bystander; do grep -qs ") [RS]" /proc/$(cat $process)/stat && echo $process; done'
        kill $!"#;
    assert_eq!(scene.run(script), (0, "earlier\nbystander\n".to_owned()));
    assert!(scene.read("said").contains("stay in the foreground"), "{}", scene.read("said"));
}

mod long {
    use super::*;

    /// A machine may boot long before the servers. But nobody mends a password that is refused.
    #[test]
    #[ignore = "long: make long"]
    fn servers_that_do_not_answer_are_waited_for() {
        let (scene, strict) = (Scene::new(), Scene::new());
        let lead = "exec leasehold elect relay -- sh -c 'echo leads >>log; kill $PPID; exec sleep 60'";
        strict.servers.servers().iter().for_each(|server| {
            server.command(&["CONFIG", "SET", "requirepass", "word"]).unwrap();
        });
        scene.servers.servers().iter().for_each(|server| server.pause().unwrap());
        let (mut machine, mut refused) =
            (scene.shell(lead).spawn().unwrap(), strict.shell(lead).spawn().unwrap());
        assert_eq!(refused.wait().unwrap().code(), Some(125));
        std::thread::sleep(std::time::Duration::from_secs(5));
        scene.servers.servers().iter().for_each(|server| server.resume().unwrap());
        assert_eq!((machine.wait().unwrap().code(), &*scene.read("log")), (Some(143), "leads\n"));
    }
}
