//! A command can use the terminal as if it had been started without `leasehold`.

use std::io::{Read as _, Write as _};
use std::process::Stdio;

use crate::support::Scene;

/// Runs a script in a new terminal. Types each text once the text before it has appeared. Returns everything
/// that was shown.
fn type_into(scene: &Scene, script: &str, dialogue: &[(&str, &str)]) -> String {
    let mut terminal = scene.shell("exec timeout 60 script --quiet --return --command \"$1\" /dev/null");
    terminal.args(["bash", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().unwrap();
    let (mut keyboard, mut screen) = (terminal.stdin.take().unwrap(), terminal.stdout.take().unwrap());
    let (mut shown, mut buffer) = (String::new(), [0; 1_024]);
    let mut read = |until: Option<&str>| {
        while until.is_none_or(|text| !shown.contains(text)) {
            match screen.read(&mut buffer).unwrap() {
                0 => break,
                count => shown += &String::from_utf8_lossy(&buffer[..count]).replace('\r', ""),
            }
        }
        std::mem::take(&mut shown)
    };
    let mut text = String::new();
    for (before, keys) in dialogue {
        text += &read(Some(before));
        keyboard.write_all(keys.as_bytes()).unwrap();
    }
    text += &read(None);
    terminal.wait().unwrap();
    text
}

#[test]
fn a_command_reads_from_the_terminal() {
    let scene = Scene::new();
    let read = "leasehold run job -- bash -c 'echo ready; read line; echo got $line'";
    let shown = type_into(&scene, &format!("{read}; echo status $?"), &[("ready", "hello\n")]);
    assert!(shown.ends_with("got hello\nstatus 0\n"), "{shown}");
    // In a pipeline, the command gets the terminal when it reads from it.
    let shown = type_into(&scene, &format!("{read} | cat; echo status $?"), &[("ready", "hello\n")]);
    assert!(shown.ends_with("got hello\nstatus 0\n"), "{shown}");
}

#[test]
fn people_are_told_why_nothing_happens() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.ask("FUNCTION FLUSH").unwrap();
    }
    let shown = type_into(
        &scene,
        "trap : INT; leasehold run job -- true; echo status $?",
        &[("in quarantine", "\x03")],
    );
    assert!(shown.contains("waiting for lease \"job\"") && shown.ends_with("status 130\n"), "{shown}");
}

#[test]
fn people_are_told_who_ran_a_job() {
    let scene = Scene::new();
    let script =
        "leasehold run report --min-interval 1h -- false; leasehold run report --min-interval 1h -- true";
    let shown = type_into(&scene, script, &[]);
    assert!(
        shown.contains("by           false on ") && shown.contains("then use --min-interval 1s"),
        "{shown}"
    );
}

#[test]
fn ctrl_c_ends_the_command_and_gives_the_terminal_back() {
    let scene = Scene::new();
    let script = "trap : INT; leasehold run job -- bash -c 'echo ready; sleep 60'; echo status $?; read line; echo got $line";
    let shown = type_into(&scene, script, &[("ready", "\x03"), ("status", "hello\n")]);
    assert!(shown.contains("status 130") && shown.ends_with("got hello\n"), "{shown}");
}

#[test]
fn ctrl_c_reaches_processes_in_other_groups() {
    let scene = Scene::new();
    // `timeout` starts a group of its own. The terminal would end before that sleep does.
    let inner =
        r#"trap \"echo interrupted; exit 5\" INT; echo ready; for _ in {1..1000}; do sleep 0.1; done"#;
    let script = format!(
        "trap : INT; leasehold run job -- bash -c 'timeout 100 bash -c \"{inner}\"; exit $?'; echo status $?"
    );
    let shown = type_into(&scene, &script, &[("ready", "\x03")]);
    assert!(shown.contains("interrupted\n") && shown.ends_with("status 5\n"), "{shown}");
}

#[test]
fn ctrl_c_ends_the_script_as_well() {
    let scene = Scene::new();
    for (command, before) in [("bash -c 'echo ready; sleep 60'", "ready"), ("sleep 60", "waiting for lease")]
    {
        let _holder = (before != "ready")
            .then(|| scene.start(&["run", "job", "--", "bash", "-c", "echo held; sleep 60"]));
        let script = format!("for turn in 1 2; do leasehold run job -- {command}; done; echo went on");
        let shown = type_into(&scene, &script, &[(before, "\x03")]);
        assert!(!shown.contains("went on") && shown.matches(before).count() == 1, "{shown}");
    }
}

/// An interactive shell ignores SIGTERM, and puts itself into the foreground.
#[test]
fn a_shell_ends_with_its_lease_and_the_terminal_is_given_back() {
    let scene = Scene::new();
    let script = "export PS1='ready '; leasehold run job --ttl 2s -- bash --norc; echo status $?; read line; echo got $line";
    let revoke = "leasehold revoke job --reason over\n";
    let shown = type_into(&scene, script, &[("ready ", revoke), ("status", "hello\n")]);
    assert!(shown.contains("status 124") && shown.ends_with("got hello\n"), "{shown}");
}

#[test]
fn ctrl_z_stops_the_job_and_fg_continues_it() {
    let scene = Scene::new();
    let script = "set -m; leasehold run job -- bash -c 'echo ready; sleep 1; read line; echo got $line'; echo stopped; fg; echo status $?";
    let shown = type_into(&scene, script, &[("ready", "\x1a"), ("stopped", "hello\n")]);
    assert!(shown.ends_with("got hello\nstatus 0\n"), "{shown}");
}

#[test]
fn a_job_that_is_continued_after_its_lease_does_not_go_on() {
    let scene = Scene::new();
    let script = "set -m; leasehold run job --ttl 2s -- bash -c 'kill -STOP 0; echo went on'; sleep 3; fg; echo status $?";
    let shown = type_into(&scene, script, &[]);
    assert!(shown.ends_with("status 124\n") && !shown.contains("went on\n"), "{shown}");
}

#[test]
fn an_editor_may_stop_its_whole_group_on_ctrl_z() {
    let scene = Scene::new();
    let script = "set -m; leasehold run job -- bash -c 'kill -STOP 0; read line; echo got $line'; echo stopped; fg; echo status $?";
    let shown = type_into(&scene, script, &[("stopped", "hello\n")]);
    assert!(shown.ends_with("got hello\nstatus 0\n"), "{shown}");
}
