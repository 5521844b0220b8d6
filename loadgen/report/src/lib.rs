//! Shows and compares the records of runs. It knows neither tokio nor Redis. No promise of stability.
//!
//! - `summary`: the tables about one run, for the `terminal` and the page.
//! - `comparison`: groups of runs or files. `sweep`: latency against the rate or contention.
//! - `page`: HTML. `svg`: charts in files of their own. `table`: tables in text and HTML.

#![allow(missing_docs, missing_debug_implementations, reason = "only loadgen uses this crate")]

pub mod comparison;
mod page;
mod summary;
mod svg;
mod sweep;
pub mod table;
mod terminal;
#[cfg(test)]
mod tests;

pub use page::{
    Chart, Demo, Section, conditions, save_run, write_charts, write_comparison, write_demo,
    write_percentiles, write_report,
};
pub use summary::{debug_build, left_out, percentile_cell, workload};
pub use sweep::{Axis, Sweep};
pub use terminal::Style;
