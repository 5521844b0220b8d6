//! HdrHistogram's files, loadgen's own and those of other tools.
//!
//! - `read`, `write`: the formats `.hlog` and `.hgrm`. `distribution`: the percentiles of what was read.
//!
//! # What is read
//!
//! * loadgen detects a file's kind from its contents. A file may be compressed with gzip. A log may have the format
//!   V2, or V1 as from YCSB.
//! * A table has the columns `Value`, `Percentile` and `TotalCount`, in any order and letter case. It may be CSV,
//!   with commas or semicolons, and may have other text around it. loadgen refuses a row that it cannot read, and
//!   names the line.
//! * Most files do not state their unit, and loadgen does not guess it. `--unit us,ms` names one for each such
//!   file, in order. A head such as vegeta's `Value(ms)` states it, and so does wrk2's heading. A `--unit` for such a
//!   file must agree.
//! * Tags stay apart, and each is compared with the same tag of the baseline. Rules judge every tag. A rule with a
//!   fixed bound also judges a tag that the baseline lacks. `--tag` picks one tag; `--tag acquire,READ` compares
//!   two tags with different names.
//! * Each file of a side counts as one run. `--sum` adds them up instead, as for several load generators in one
//!   run. Files that say which operation they measure, as YCSB's do, stay apart like tags.
//! * A table lists only some percentiles. For a missing percentile, loadgen uses wrk2's summary above the table, or
//!   else the next higher row. So compare tables that have the same rows.
//! * Rules may use any percentile. `granted` needs loadgen's own acquisitions, because other files do not tell what
//!   failed.
//!
//! | refused | limit |
//! |---|---|
//! | logs in the formats V0 and DoubleHistogram | HdrHistogram's `HistogramLogProcessor` turns them into a `.hgrm`. |
//! | a large file | 512 MiB after unpacking, 100 tags or tables, 2,000,000 different values, 10¹² samples in a tag |
//! | a large histogram | 4 MiB uncompressed. Together, a log's histograms may expand to 32 times their compressed text, or 256 times in V1. |

mod distribution;
pub(crate) mod read;
#[cfg(test)]
mod tests;
mod write;

pub use distribution::{Distribution, HdrFile, read_files, read_percentiles};
pub use read::TimeUnit;
pub use write::{write_facts, write_hgrm, write_hlog};
