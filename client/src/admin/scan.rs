//! Finds the names of a set's keys on one endpoint, in one complete pass. A server may have millions of other keys.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use leasehold_proto::LeaseName;
use leasehold_proto::job::records::job_of;
use leasehold_proto::trouble::Trouble;

use super::servers::Servers;
use crate::endpoint::search::{Incomplete, go_on_if, scan};
use crate::endpoint::{AdminEndpoint, CallError, Candidates, KeySource};

/// The most locks that are kept, and the most counters.
const LOCKS_MAX: usize = 100_000;
/// The most jobs, which take about 100 MB here.
const JOBS_MAX: usize = 1_000_000;
/// The most calls of one pass. Each covers about a thousand keys.
const SCANS_MAX: u32 = 1_000_000;

const ONE_BY_ONE: &str = "if a name cannot be locked, look at its status";

/// The names in an endpoint's keys.
#[derive(Default)]
pub(super) struct Names {
    /// Those that have a lock or a grace lock.
    pub(super) locks: BTreeSet<LeaseName>,
    /// Those of the counters for tokens.
    pub(super) stripes: BTreeSet<LeaseName>,
    /// All that have any record of a job.
    pub(super) jobs: BTreeSet<LeaseName>,
    /// The namespaces of the keys in its database that look like a member's record. `None` if it was not scanned.
    pub(super) namespaces: Option<Candidates>,
    /// Why locks or counters are missing, if any are.
    pub(super) gap: Option<CallError>,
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
            } else if names.locks.len().max(names.stripes.len()) >= LOCKS_MAX {
                let problem = || format!("it has over {LOCKS_MAX} locks");
                names.gap.get_or_insert_with(|| CallError::Refused(Trouble::new(problem(), ONE_BY_ONE)));
            } else if let Some(name) = after(&lock).or_else(|| after(&grace)) {
                names.locks.extend(LeaseName::from_key(name));
            } else {
                names.stripes.extend(after(&fence).and_then(LeaseName::from_key));
            }
            go_on_if(names.jobs.len() <= JOBS_MAX)
        };

        let give_up = |incomplete| match incomplete {
            Incomplete::Failed(error) => error,
            _ => CallError::Refused("it has over a million jobs, or a billion keys".into()),
        };
        for prefix in [&lock, &grace, &started] {
            let read = |cursor| endpoint.scan(KeySource::Copies, prefix, cursor, self.timeout_ms);
            scan(SCANS_MAX, read, &mut add).await.map_err(give_up)?;
        }
        let (stored, mut namespaces) = (endpoint.stored_key(&space.namespace), Candidates::default());
        let add_stored = |key: &str| {
            namespaces.add(key);
            key.strip_prefix(&stored)
                .map_or(ControlFlow::Continue(()), |rest| add(&[&space.namespace, rest].concat()))
        };
        let read = |cursor| endpoint.scan(KeySource::AllSpaces, "", cursor, self.timeout_ms);
        scan(SCANS_MAX, read, add_stored).await.map_err(give_up)?;
        Ok(Names { namespaces: Some(namespaces), ..names })
    }
}
