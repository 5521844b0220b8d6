//! Finds the names of a set's jobs on one endpoint, in one complete pass. A server may have millions of other keys.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use leasehold_proto::LeaseName;
use leasehold_proto::job::records::job_of;

use super::servers::Servers;
use crate::endpoint::search::{Incomplete, go_on_if, scan};
use crate::endpoint::{AdminEndpoint, CallError, Candidates, KeySource};

/// The most jobs, which take about 100 MB here.
const JOBS_MAX: usize = 1_000_000;
/// The most calls of one pass. Each covers about a thousand keys.
const SCANS_MAX: u32 = 1_000_000;

/// The names in an endpoint's keys.
#[derive(Default)]
pub(super) struct Names {
    /// All that have any record of a job.
    pub(super) jobs: BTreeSet<LeaseName>,
    /// The namespaces of the keys in its database that look like a member's record. `None` if it was not scanned.
    pub(super) namespaces: Option<Candidates>,
}

impl Servers {
    /// Reads all keys of an endpoint, and the jobs in its memory, whose keys may be gone.
    pub(super) async fn scan(&self, endpoint: &Arc<dyn AdminEndpoint>) -> Result<Names, CallError> {
        let space = &self.space;
        let (started, run) = (space.started_prefix(), space.run_prefix());
        let mut names = Names::default();
        let mut add = |key: &str| {
            names.jobs.extend(key.strip_prefix(&started).or_else(|| key.strip_prefix(&run)).and_then(job_of));
            go_on_if(names.jobs.len() <= JOBS_MAX)
        };

        let give_up = |incomplete| match incomplete {
            Incomplete::Failed(error) => error,
            _ => CallError::Refused("it has over a million jobs, or a billion keys".into()),
        };
        let read = |cursor| endpoint.scan(KeySource::Memory, &started, cursor, self.timeout_ms);
        scan(SCANS_MAX, read, &mut add).await.map_err(give_up)?;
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
