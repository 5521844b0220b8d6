//! `leasehold doctor`: finds problems with a set, and their remedies.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use leasehold::internal::admin::{AdminError, Diagnosis, Finding};
use leasehold::internal::terminal::{log, print_json, say};
use leasehold::internal::time_argument;
use serde_json::json;

use crate::endpoints::Endpoints;

/// The first pause between checks, and the longest. A server that can catch up needs only a moment.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A restarted server catches up within this time, so the length of its quarantine would mislead.
const QUIET: Duration = Duration::from_secs(1);

/// Arguments of `leasehold doctor`.
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    endpoints: Endpoints,
    /// Return when every endpoint votes and no failover is in progress, or after TIME (60s if omitted)
    ///
    /// The status is 1 if any problem remains, also one that keeps no endpoint from voting. It is 1 too if the
    /// command cannot tell whether an endpoint votes or is failing over, for example because a Sentinel hangs.
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "60s", value_parser = time_argument::or_seconds)]
    wait: Option<Duration>,
    /// Print JSON, for scripts
    #[arg(long)]
    json: bool,
}

/// Prints each finding with its remedy. Fails if something must be fixed.
pub(crate) async fn run(args: DoctorArgs) -> Result<ExitCode, AdminError> {
    let builder = args.endpoints.builder()?;
    let begun = Instant::now();
    let (mut told, mut pause) = (Vec::new(), PAUSE_MIN);
    let findings = loop {
        let diagnosis = Diagnosis::begin(&builder).await?;
        if diagnosis.is_voting() || args.wait.is_none_or(|wait| begun.elapsed() >= wait) {
            break diagnosis.complete().await;
        }
        if begun.elapsed() >= QUIET {
            tell(diagnosis.findings(), &mut told);
        }
        tokio::time::sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    };
    let is_well = !findings.iter().any(|finding| finding.is_fault);
    if args.json {
        let finding = |Finding { endpoint, is_fault, finding, remedy, .. }: &Finding| json!({ "endpoint": endpoint, "is_fault": is_fault, "finding": finding, "remedy": remedy });
        let findings: Vec<_> = findings.iter().map(finding).collect();
        print_json(&format!("{:#}", json!({ "is_well": is_well, "findings": findings })));
    } else {
        print(&findings);
    }
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Logs what the command is waiting for, whenever that changes.
fn tell(findings: &[Finding], told: &mut Vec<Option<String>>) {
    let faults = || findings.iter().filter(|finding| finding.is_fault);
    let endpoints: Vec<Option<String>> = faults().map(|finding| finding.endpoint.clone()).collect();
    if endpoints != *told {
        for Finding { endpoint, finding, .. } in faults() {
            log!("waiting for {}: {finding}", endpoint.as_deref().unwrap_or("the set"));
        }
        *told = endpoints;
    }
}

/// Prints the findings. A finding that several endpoints share is printed and counted once.
fn print(findings: &[Finding]) {
    let is_same = |one: &Finding, other: &Finding| {
        (one.is_fault, &one.finding, &one.remedy) == (other.is_fault, &other.finding, &other.remedy)
    };
    let mut faults = 0;
    for (place, found) in findings.iter().enumerate() {
        if findings[..place].iter().any(|other| is_same(found, other)) {
            continue;
        }
        let endpoints: Vec<&str> = findings[place..]
            .iter()
            .filter(|other| is_same(found, other))
            .filter_map(|other| other.endpoint.as_deref())
            .collect();
        faults += u32::from(found.is_fault);
        let kind = if found.is_fault { "WRONG " } else { "advice" };
        let about = if endpoints.is_empty() { "this list".to_owned() } else { endpoints.join(", ") };
        say!("{kind} {about}: {}", found.finding);
        say!("       {}", found.remedy);
    }
    match faults {
        0 if findings.iter().any(|finding| finding.endpoint.is_none()) => say!("all listed endpoints vote"),
        0 => say!("all endpoints vote"),
        1 => say!("1 problem"),
        _ => say!("{faults} problems"),
    }
}
