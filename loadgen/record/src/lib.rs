//! The record of a run, which the engine writes and the reports read. No promise of stability.
//!
//! - `schema`: the contents of `run.json`. `histogram`: the times of each phase.
//! - `verdict`: whether a run was served, fast and safe. `refusal`: why acquisitions were not granted.
//! - `text`: how numbers and sentences are written.
//! - `folder`: the files of a run. `hdr`: histogram files, also those of other tools. `search`: finds both.

#![allow(missing_docs, reason = "only loadgen uses this crate")]

mod folder;
pub mod hdr;
mod histogram;
mod refusal;
mod schema;
mod search;
pub mod text;
pub mod text_file;
mod verdict;

pub use folder::{
    ExtraFiles, FaultLine, REPORT_FILE, Record, check_writable, compact_utc, folder_name, from_rfc3339,
    is_run, read_run, rfc3339, write_folder,
};
pub use histogram::phase::Phase;
pub use histogram::{CodecError, Interval, LONGEST_US, Latency, Slack, Timeline, new_histogram};
pub use refusal::Refusal;
pub use schema::contention::{Contention, NameCounts};
pub use schema::environment::{Environment, Harness, ServerInfo, Usage};
pub use schema::findings::{Count, Safety, Undecided, Violation, ViolationKind, Violations};
pub use schema::grant::{GrantRecord, ReleaseOutcome};
pub use schema::lock::{is_peer, stable_title, title};
pub use schema::pause::{GrantPause, PauseCause};
pub use schema::renewals::{Delays, RenewalRate, RenewalTimes};
pub use schema::replay::{Replay, SkipReason, Skipped};
pub use schema::shard::Shard;
pub use schema::skew::Skew;
pub use schema::stage::Stage;
pub use schema::{
    Aim, Bounds, FailureCause, Failures, FaultParameters, LatencyTable, Machine, Merged, Outage, OutageKind,
    PERCENTILES, Parameters, Renewals, Run, SCHEMA, Server,
};
pub use search::{
    CALM_ACT, DEMO_PAGE, LOST_SERVER_ACT, PATCH_NIGHT_ACT, WAITER_ACT, demo_folder, search, search_shards,
};
pub use verdict::not_shown::Doubt;
pub use verdict::overload::{beyond_any_lock, overload};
pub use verdict::validity::{
    Conditions, OTHERS_SHARE_MAX, Objection, disturbances, disturbing_causes, main_disturbance,
};
pub use verdict::{Exit, SAMPLES_FOR_P99, conclusion, verdicts};

/// An error that ends a command. Only its text matters, so it needs no type of its own.
pub type Error = Box<dyn std::error::Error>;
