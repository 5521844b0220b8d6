//! A few seeds of the simulator. `make test-simulator` has many, in an optimised build.

use std::process::Stdio;

use crate::{command, loadgen, text};

#[test]
fn a_few_seeds_break_no_rule() {
    let _machine = crate::machine();
    let output = loadgen("simulate --seed 0 --seeds 4");
    let report = text(&output.stdout);
    assert!(output.status.success(), "{report}\n{}", text(&output.stderr));
    assert!(report.starts_with("4 seeds from 0") && report.contains("seeds that failed: 0"), "{report}");
}

#[test]
fn the_reader_of_a_trace_may_leave_early() {
    let mut trace = command("simulate --only 3 --trace").stdout(Stdio::piped()).spawn().unwrap();
    drop(trace.stdout.take());
    assert!(trace.wait().unwrap().success());
}
