//! Records the times and counts of one worker's nodes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hdrhistogram::Histogram;
use loadgen_record::{CodecError, Delays, Interval, Phase, RenewalTimes, new_histogram};
use serde::{Deserialize, Serialize};

use crate::system::clock::{duration_ns, now_ns};
use crate::system::locked;

/// Records samples. All clones share the same histograms.
#[derive(Clone)]
pub(crate) struct Probe(Arc<Mutex<Inner>>);

struct Inner {
    /// The measured part of the run, on the machine-wide clock.
    measured_ns: Range<u64>,
    /// Keyed by the second of the measured part. All phases of an acquisition belong to the second in which it was due,
    /// so that they can be compared with each other, and with a perfect queue.
    histograms: BTreeMap<(u32, Phase), Histogram<u64>>,
    counts: Counts,
    renewals: RenewalTimes,
    delays: Delays,
    /// Whether faults pause the worker. Its late arrivals then say nothing about the machine.
    paused: bool,
}

/// The counts of the measured part so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    /// Arrivals whose acquisition was called.
    pub(crate) sent: u64,
    /// Arrivals that their node had no room for.
    pub(crate) not_sent: u64,
    /// Grants of arrivals, in the whole run.
    pub(crate) grants: u64,
    pub(crate) renewals: u64,
    pub(crate) renewed: u64,
    /// Renewals that needed a grace lock.
    pub(crate) renewed_by_grace: u64,
    /// Releases that no majority confirmed in time, in the whole run.
    pub(crate) unconfirmed_releases: u64,
    /// Leases that have ended, and those among them that were lost, in the whole run.
    pub(crate) ended: u64,
    pub(crate) lost: u64,
    /// The same for the leases that nodes keep throughout.
    pub(crate) kept: u64,
    pub(crate) kept_lost: u64,
}

impl Probe {
    pub(crate) fn new(paused: bool) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            measured_ns: 0..0,
            histograms: BTreeMap::new(),
            counts: Counts::default(),
            renewals: RenewalTimes::default(),
            delays: Delays::default(),
            paused,
        })))
    }

    /// Sets the measured part. Before that, nothing is recorded.
    pub(crate) fn measure(&self, measured_ns: Range<u64>) {
        self.inner().measured_ns = measured_ns;
    }

    /// Records something that took `length_ns` and has just ended.
    pub(crate) fn record(&self, phase: Phase, length_ns: u64) {
        self.record_for(now_ns(), phase, length_ns);
    }

    /// Records an attempt that has just ended. Like an acquisition, it is measured if it began in the measured part.
    /// Otherwise slow attempts of the warm-up would count as retries.
    pub(crate) fn attempt(&self, length_ns: u64) {
        self.record_for(now_ns().saturating_sub(length_ns), Phase::Attempt, length_ns);
    }

    /// Records a phase of an acquisition that was due at `due_ns`, if that is in the measured part.
    pub(crate) fn record_for(&self, due_ns: u64, phase: Phase, length_ns: u64) {
        self.inner().record(due_ns, phase, length_ns);
    }

    /// Records a grant. A lease that a node keeps throughout is never due.
    pub(crate) fn granted(&self, due_ns: u64, granted_ns: u64) {
        let mut inner = self.inner();
        inner.counts.grants += u64::from(due_ns <= granted_ns);
        inner.record(due_ns, Phase::Acquire, granted_ns.saturating_sub(due_ns));
    }

    /// Records that an acquisition due at `due_ns` was called. Its node was busy until `ready_ns`.
    pub(crate) fn sent(&self, due_ns: u64, call_ns: u64, ready_ns: u64) {
        let mut inner = self.inner();
        if !inner.measured_ns.contains(&due_ns) {
            return;
        }
        inner.counts.sent += 1;
        inner.record(due_ns, Phase::DueToSent, call_ns.saturating_sub(due_ns));
        if !inner.paused {
            inner.record(due_ns, Phase::SendLag, call_ns.saturating_sub(due_ns.max(ready_ns)));
        }
    }

    /// Records that a program called its lock for a request that was sent at `sent_ns`.
    pub(crate) fn piped(&self, sent_ns: u64, call_ns: u64) {
        // A pause says nothing about the pipe.
        if !self.inner().paused {
            self.record_for(sent_ns, Phase::Pipe, call_ns.saturating_sub(sent_ns));
        }
    }

    /// Records that an arrival due at `due_ns` could not be passed to its node.
    pub(crate) fn not_sent(&self, due_ns: u64) {
        let mut inner = self.inner();
        inner.counts.not_sent += u64::from(inner.measured_ns.contains(&due_ns));
    }

    /// Records a renewal.
    pub(crate) fn renewal(&self, succeeded: bool, grace: bool) {
        let mut inner = self.inner();
        let (now_ns, start_ns) = (now_ns(), inner.measured_ns.start);
        if inner.measured_ns.contains(&now_ns) {
            inner.renewals.record(now_ns - start_ns);
            inner.counts.renewals += 1;
            inner.counts.renewed += u64::from(succeeded);
            inner.counts.renewed_by_grace += u64::from(succeeded && grace);
        }
    }

    /// Records the end of a lease.
    pub(crate) fn ended(&self, is_kept: bool, is_lost: bool) {
        let counts = &mut self.inner().counts;
        counts.ended += 1;
        counts.lost += u64::from(is_lost);
        counts.kept += u64::from(is_kept);
        counts.kept_lost += u64::from(is_kept && is_lost);
    }

    /// The renewals since the last call.
    pub(crate) fn take_renewals(&self) -> RenewalTimes {
        std::mem::take(&mut self.inner().renewals)
    }

    /// Adds the releases that no majority confirmed in time, as a lock's client has counted them.
    pub(crate) fn unconfirmed_releases(&self, count: u64) {
        self.inner().counts.unconfirmed_releases += count;
    }

    /// Adds the renewals that a client's token bucket has delayed, and the sum of their waits.
    pub(crate) fn delayed(&self, count: u64, total: Duration) {
        let delays = &mut self.inner().delays;
        delays.count += count;
        delays.total_us += duration_ns(total) / 1_000;
    }

    pub(crate) fn delays(&self) -> Delays {
        self.inner().delays
    }

    /// The samples since the last call, and the counts so far.
    pub(crate) fn take(&self) -> Result<(Vec<Interval>, Counts), CodecError> {
        let (histograms, counts) = {
            let mut inner = self.inner();
            (std::mem::take(&mut inner.histograms), inner.counts)
        };
        let intervals = histograms.iter();
        let intervals = intervals.map(|(&(second, phase), lengths)| Interval::new(second, phase, lengths));
        Ok((intervals.collect::<Result<_, _>>()?, counts))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        locked(&self.0)
    }
}

impl Inner {
    fn record(&mut self, due_ns: u64, phase: Phase, length_ns: u64) {
        if !self.measured_ns.contains(&due_ns) {
            return;
        }
        let second = (due_ns - self.measured_ns.start) / 1_000_000_000;
        let key = (u32::try_from(second).unwrap_or(u32::MAX), phase);
        self.histograms.entry(key).or_insert_with(new_histogram).saturating_record(length_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_is_measured_if_it_began_in_the_measured_part() {
        const SECOND_NS: u64 = 1_000_000_000;
        let is_measured = |length_ns| {
            let probe = Probe::new(false);
            probe.measure(now_ns() - SECOND_NS..u64::MAX);
            probe.attempt(length_ns);
            !probe.take().unwrap().0.is_empty()
        };
        assert!(is_measured(SECOND_NS / 2));
        assert!(!is_measured(30 * SECOND_NS));
    }

    #[test]
    fn a_late_grant_belongs_to_the_second_in_which_it_was_due() {
        const SECOND_NS: u64 = 1_000_000_000;
        let probe = Probe::new(false);
        probe.measure(SECOND_NS..9 * SECOND_NS);
        // In the warm-up, and in the measured part.
        for due_ns in [0, 3 * SECOND_NS] {
            probe.granted(due_ns, 20 * SECOND_NS);
        }
        let (intervals, counts) = probe.take().unwrap();
        assert_eq!(intervals.iter().map(|interval| interval.second).collect::<Vec<_>>(), [2]);
        assert_eq!(counts.grants, 2);
    }
}
