//! The results of runs, and comparisons between them.
//!
//! - `run`: the contents of `run.json`. `folder`: the results folder. `hdr`: histogram files. `search`: finds both.
//! - `verdict`: whether a run was served, fast and safe. `doubt`: why it may not have shown the last.
//! - `validity`: whether its times may be the machine's doing.
//! - `summary`: the tables for the terminal and the page.
//! - `comparison`: groups of runs or files. `sweep`: latency against the rate or contention.
//! - `page`: HTML. `table`: tables and figures in text.

pub(crate) mod comparison;
mod doubt;
mod folder;
mod hdr;
mod page;
mod run;
mod search;
mod summary;
mod svg;
mod sweep;
pub(crate) mod table;
#[cfg(test)]
mod tests;
mod validity;
mod verdict;

pub(crate) use folder::{
    ExtraFiles, FaultLine, Record, check_writable, compact_utc, from_rfc3339, is_run, read_run, rfc3339,
};
pub(crate) use hdr::{HdrFile, TimeUnit, read_files, read_percentiles};
pub(crate) use page::{
    Act, save_run, write_comparison, write_demo, write_percentiles, write_renewal_chart, write_report,
};
pub(crate) use run::{
    Bounds, Environment, FailureCause, Failures, FaultParameters, LatencyTable, Machine, Merged, Outage,
    OutageKind, Parameters, Renewals, Run, SCHEMA, Server, ServerInfo, Usage, shareable_command,
};
pub(crate) use search::{DEMO_PAGE, SECOND_ACT, search};
pub(crate) use summary::{debug_build, left_out, percentile_cell, summary, why_times_may_be_off, workload};
pub(crate) use sweep::{Axis, Sweep};
pub(crate) use validity::{Conditions, OTHERS_SHARE_MAX, Objection, disturbances};
pub(crate) use verdict::Exit;
