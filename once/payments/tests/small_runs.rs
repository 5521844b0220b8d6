//! Tests the harness itself. A small run must succeed, and a run with a broken rule must fail.
#![allow(clippy::unwrap_used, reason = "a helper that fails is a test that fails")]

use std::process::{Command, Output};

use leasehold_test_servers::Tool;

/// Runs `payments`. `None` if the test is skipped.
fn payments(args: &[&str]) -> Option<Output> {
    Tool::Postgres.or_skip()?;
    Some(Command::new(env!("CARGO_BIN_EXE_payments")).args(args).output().unwrap())
}

#[test]
fn payments_under_every_fault_come_out_even() {
    let Some(output) = payments(&["run", "--payments", "200"]) else { return };
    let summary = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    let last = summary.lines().last().unwrap();
    assert_eq!(last, "even: orders 200, charges 200, ledger rows 200, events 200, unresolved 0");
}

#[test]
fn payments_in_steps_come_out_even_too() {
    let Some(output) = payments(&["run", "--payments", "200", "--way", "steps"]) else { return };
    let summary = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    let last = summary.lines().last().unwrap();
    let expected = "even: orders 200, charges 200, reservations 200, parcels 200, ledger rows 200, events 200, unresolved 0";
    assert_eq!(last, expected);
}

#[test]
fn a_naive_lock_does_not() {
    let Some(output) = payments(&["run", "--payments", "600", "--way", "naive"]) else { return };
    assert!(!output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("NOT EVEN: orders 600"), "{output:?}");
}

#[test]
fn a_fault_fires_its_alert_and_no_other() {
    let Some(_) = Tool::Prometheus.or_skip() else { return };
    let output = Command::new(env!("CARGO_BIN_EXE_payments"))
        .args(["alerts", "--only", "LeaseholdNoQuorum"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn broken_rules_are_found() {
    for rule in ["RestartAfterExpiry", "ReserveAgain"] {
        let Some(output) = payments(&["points", "--only", rule]) else { return };
        assert!(output.status.success(), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("1 rules broken and 1 of them found"),
            "{output:?}"
        );
    }
}
