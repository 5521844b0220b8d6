//! Finds the names of a set's keys on one endpoint, in one complete pass. A server may have millions of other keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use leasehold_proto::LeaseName;
use leasehold_proto::job::records::job_of;

use super::servers::Servers;
use crate::endpoint::{AdminEndpoint, CallError, KeySource};

/// How many locks, and how many counters, are kept.
pub(super) const NAMES_MAX: usize = 4_096;
/// The most jobs, which take about 100 MB here.
const JOBS_MAX: usize = 1_000_000;
/// The most calls of one pass. Each covers about a thousand keys.
const SCANS_MAX: u32 = 1_000_000;

/// The names in an endpoint's keys.
#[derive(Default)]
pub(super) struct Names {
    /// Some of those that have a lock or a grace lock.
    pub(super) locks: BTreeSet<LeaseName>,
    /// Those of the counters for tokens.
    pub(super) stripes: BTreeSet<LeaseName>,
    /// All that have any record of a job.
    pub(super) jobs: BTreeSet<LeaseName>,
}

impl Servers {
    /// Reads all keys of an endpoint, and the copies of those that it may have evicted.
    pub(super) async fn scan(&self, endpoint: &Arc<dyn AdminEndpoint>) -> Result<Names, CallError> {
        let space = &self.space;
        let [lock, grace, fence, started, run] = [
            space.lock_prefix(),
            space.grace_prefix(),
            space.fence_prefix(),
            space.started_prefix(),
            space.run_prefix(),
        ];
        let mut names = Names::default();
        let mut add = |key: &str| {
            let after = |prefix: &String| key.strip_prefix(prefix);
            if let Some(job) = after(&started).or_else(|| after(&run)) {
                names.jobs.extend(job_of(job));
            } else if let Some(name) = after(&lock).or_else(|| after(&grace)) {
                let name = LeaseName::from_key(name).filter(|_| names.locks.len() < NAMES_MAX);
                names.locks.extend(name);
            } else if names.stripes.len() < NAMES_MAX {
                names.stripes.extend(after(&fence).and_then(LeaseName::from_key));
            }
            names.jobs.len() <= JOBS_MAX
        };

        let all = format!("{}:", space.namespace);
        let copies = [&lock, &grace, &started].map(|prefix| (KeySource::Copies, prefix));
        for (source, prefix) in copies.into_iter().chain([(KeySource::Data, &all)]) {
            let mut cursor = 0;
            for scans in 1.. {
                let (next, keys) = endpoint.scan(source, prefix, cursor, self.timeout_ms).await?;
                if !keys.iter().all(|key| add(key)) || scans > SCANS_MAX {
                    return Err(CallError::Refused("it has over a million jobs, or a billion keys".into()));
                }
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
        }
        Ok(names)
    }
}
