//! Input beyond a limit is refused at once, and no input controls the terminal.

use crate::usage::refused;
use crate::{command, text};

fn simulate(scenario: &str) -> (Option<i32>, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, scenario).unwrap();
    let output = command("simulate --seeds 1 --scenario").arg(file.path()).output().unwrap();
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn the_simulator_refuses_what_a_run_would() {
    let often = "[load]\nduration = '10m'\n[[fault]]\nkind = 'latency'\ndelay = '1ms'\nlength = '500us'\nevery = '1ms'\n";
    for (scenario, cause) in
        [("[load]\nttl = '31s'\n", "must be 50 ms to 30 s"), (often, "would happen 600000 times")]
    {
        let (status, told) = simulate(scenario);
        assert!(status == Some(1) && told.contains(cause), "{told}");
    }
}

#[test]
fn a_trace_without_an_end_is_refused_before_it_is_copied() {
    refused("run --memory --trace /dev/zero --duration 1s", "/dev/zero");
}

#[test]
fn control_characters_in_a_scenario_or_a_files_name_are_escaped() {
    let (_, told) = simulate("[load]\n\"a\\u001b[2J\" = 1\n");
    let named = text(&command("report").arg("no\u{1b}[2J\u{9b}").output().unwrap().stderr);
    for told in [told, named] {
        assert!(told.contains("[2J") && !told.contains(['\u{1b}', '\u{9b}']), "{told:?}");
    }
}
