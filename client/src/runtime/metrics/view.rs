//! What users read of a client's metrics: numbers, or text for Prometheus.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::exposition::Label;
use super::families::{self, SetView, Source};
use super::{Counters, Outcome, RenewalOutcome, read};

/// The metrics of one client since it was created. `Display` writes them in the text format of Prometheus,
/// ready to be served as `/metrics`:
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
/// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
/// let body = locks.metrics().to_string();
/// assert!(body.contains("leasehold_leases_held 0"));
/// assert_eq!(locks.metrics().leases_held(), 0);
/// # Ok(())
/// # }
/// ```
///
/// The states of endpoints are those at the time of [`Client::metrics`](crate::Client::metrics). All other numbers
/// are read when you ask for them. This value does not keep the client alive.
///
/// No label contains a lease's name: there may be many names, and Prometheus keeps every label value for a
/// long time. `deploy/prometheus` has alerts for these metrics.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub(crate) counters: Arc<Counters>,
    pub(crate) sets: Vec<SetView>,
    pub(crate) sharing: u64,
}

/// The metrics of clients, by their values of the label with this name.
struct Labelled(&'static str, BTreeMap<String, Metrics>);

impl Metrics {
    /// The metrics of several clients as one text for Prometheus. Each sample gets the label `client`, with the
    /// value given here. A value that is repeated gets a `+` more each time, so that no series occurs twice.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let orders = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// # let jobs = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let body = leasehold::Metrics::together([("orders", orders.metrics()), ("jobs", jobs.metrics())]);
    /// assert!(body.contains("leasehold_leases_held{client=\"jobs\"} 0"));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn together(clients: impl IntoIterator<Item = (impl Into<String>, Self)>) -> String {
        let mut labelled = BTreeMap::new();
        for (label, metrics) in clients {
            let mut label: String = label.into();
            while labelled.contains_key(&label) {
                label.push('+');
            }
            labelled.insert(label, metrics);
        }
        Labelled("client", labelled).to_string()
    }

    /// The text for Prometheus, with this process's id as the label `process`.
    pub(crate) fn of_this_process(self) -> String {
        Labelled("process", [(std::process::id().to_string(), self)].into()).to_string()
    }

    /// Leases that this client holds, or is releasing. A lease on several names counts once for each.
    #[must_use]
    pub fn leases_held(&self) -> u64 {
        read(&self.counters.held)
    }

    /// Held leases that depend on grace locks, because their renewals get no replies.
    #[must_use]
    pub fn leases_degraded(&self) -> u64 {
        read(&self.counters.degraded)
    }

    /// Held leases whose lock a voting endpoint has refused for more than one renewal. One more fault may end them.
    #[must_use]
    pub fn leases_short(&self) -> u64 {
        read(&self.counters.short)
    }

    /// Leases granted so far.
    #[must_use]
    pub fn leases_granted(&self) -> u64 {
        read(&self.counters.acquisitions[Outcome::Granted as usize])
    }

    /// Leases so far that ended before their holder released them, for any reason.
    #[must_use]
    pub fn leases_lost(&self) -> u64 {
        self.counters.losses.iter().map(read).sum()
    }

    /// Callers that wait for a lease.
    #[must_use]
    pub fn waiters(&self) -> u64 {
        read(&self.counters.waiters)
    }

    /// Leases so far that came from their previous holder, without another request.
    #[must_use]
    pub fn hand_overs(&self) -> u64 {
        read(&self.counters.hand_overs)
    }

    /// Rounds of renewal so far that a majority confirmed.
    #[must_use]
    pub fn renewals_confirmed(&self) -> u64 {
        read(&self.counters.renewals[RenewalOutcome::Confirmed as usize])
    }

    /// Rounds of renewal so far that kept their lease by grace locks only.
    #[must_use]
    pub fn renewals_by_grace(&self) -> u64 {
        read(&self.counters.renewals[RenewalOutcome::Grace as usize])
    }

    /// Rounds of renewal so far that no majority confirmed. Another round may have saved the lease.
    #[must_use]
    pub fn renewals_failed(&self) -> u64 {
        read(&self.counters.renewals[RenewalOutcome::Failed as usize])
    }

    /// Renewals that wait for the token bucket, for room on a link, or for the end of an outage.
    #[must_use]
    pub fn renewals_due(&self) -> u64 {
        read(&self.counters.renewals_due)
    }

    /// Renewals so far that had to wait for the token bucket.
    #[must_use]
    pub fn renewals_delayed(&self) -> u64 {
        read(&self.counters.renewals_delayed)
    }

    /// How long renewals have waited for the token bucket, added up.
    #[must_use]
    pub fn renewal_delay(&self) -> Duration {
        Duration::from_nanos(read(&self.counters.renewal_delay_ns))
    }

    /// Releases so far that no majority confirmed in time. Their locks end with the TTL.
    #[must_use]
    pub fn unconfirmed_releases(&self) -> u64 {
        read(&self.counters.unconfirmed_releases)
    }

    /// Endpoints that must vote to grant or renew a lease: a majority.
    #[must_use]
    pub fn endpoints_needed(&self) -> u64 {
        self.source(None).needed()
    }

    /// Endpoints that voted when this value was made. With several [sets](Self::sets), those of the set that had the fewest.
    #[must_use]
    pub fn endpoints_voting(&self) -> u64 {
        self.source(None).voting()
    }

    /// The sets over which the names were spread when this value was made. Usually one.
    #[must_use]
    pub fn sets(&self) -> u64 {
        self.source(None).granting_sets()
    }

    /// Endpoints that were on the same server as another when this value was made. In a cluster, one failover
    /// then replaces a majority.
    #[must_use]
    pub const fn endpoints_sharing_a_server(&self) -> u64 {
        self.sharing
    }

    fn source<'a>(&'a self, origin: Option<Label<'a>>) -> Source<'a> {
        Source { origin, counters: &self.counters, sets: &self.sets, sharing: self.sharing }
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        families::write(f, &[self.source(None)])
    }
}

impl fmt::Display for Labelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sources: Vec<_> =
            self.1.iter().map(|(value, metrics)| metrics.source(Some((self.0, value)))).collect();
        families::write(f, &sources)
    }
}
