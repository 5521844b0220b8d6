//! The rule for renewals: no lease expires if, once it was due and at most 40 % of its TTL was left, its process ran
//! and a majority answered for three rounds. A fault before or after those rounds is no excuse.

use std::ops::Range;

use leasehold_proto::engine::{Answer, LeaseId};
use leasehold_proto::wire::{BATCH_LEN_MAX, BatchReply};
use leasehold_proto::{Renewal, validity};

use super::World;
use super::engines::ROOT;
use super::faults::touches_path;
use super::host::TIMER_LATE_NS_MAX;
use crate::checker::{GrantId, Rule};
use crate::plan::FaultKind;
use crate::time::{At, NS_PER_MS};

const ROUNDS: u64 = 3;
/// A link has one call in flight for each 200 us of its round trip, within these limits.
const FLIGHT_US: u64 = 200;
const FLIGHTS: Range<u64> = 2..32;

/// When one endpoint answered one host: the host ran, and each of its batches ran and was answered within a round trip.
#[derive(Debug, Default)]
pub(super) struct Answering {
    /// In order. The last one ends at [`At::NEVER`] while it lasts.
    periods: Vec<Range<At>>,
    /// The number of active faults that keep the endpoint from answering.
    pub(super) troubles: u32,
}

impl Answering {
    /// Records that the endpoint has not answered since this moment.
    pub(super) fn stop(&mut self, since: At) {
        self.periods.retain(|period| period.start < since);
        if let Some(last) = self.periods.last_mut() {
            last.end = last.end.min(since);
        }
    }

    fn handle_answer(&mut self, now: At) {
        if self.troubles == 0 && self.periods.last().is_none_or(|last| last.end != At::NEVER) {
            self.periods.push(now..At::NEVER);
        }
    }
}

impl World<'_> {
    /// Records the outcome of a call that was sent at this moment.
    pub(super) fn note_answer(&mut self, host: usize, endpoint: usize, sent: At, answer: &Answer) {
        let is_in_time = self.now.ns_since(sent) <= self.round_trip_ns_max(host, sent..self.now);
        let paths = &mut self.paths[host];
        match answer {
            Answer::Run(Ok(BatchReply::Done { .. })) if is_in_time => {
                paths[endpoint].answering.handle_answer(self.now);
            }
            // What one endpoint says of the set may keep the client from asking the others.
            Answer::Join(Ok(_)) => paths.iter_mut().for_each(|path| path.answering.stop(self.now)),
            _ => {}
        }
        if !is_in_time || !matches!(answer, Answer::Run(Ok(BatchReply::Done { .. }))) {
            paths[endpoint].answering.stop(sent);
        }
    }

    /// Checks a lease that has expired.
    pub(super) fn judge_expiry(&mut self, host: usize, id: LeaseId, grant: GrantId) {
        // A client may notice a step of a clock much later, and does not count that vote. On a shared machine, a
        // process does not run whenever it wants to.
        if self.clocks_wrong_since.is_some()
            || self.cores.is_some()
            || self.hosts[host].engines.of_lease(id) != ROOT
        {
            return;
        }
        let Some(urgent) = self.urgent_time(host, id) else { return };
        let round_trip_ns = self.round_trip_ns_max(host, urgent.clone());
        if round_trip_ns + TIMER_LATE_NS_MAX > u64::from(self.timeout_ms()) * NS_PER_MS {
            return;
        }
        self.counts.expiries_judged += 1;
        let needed_ns =
            ROUNDS * (round_trip_ns + TIMER_LATE_NS_MAX) + self.further_trips(host) * round_trip_ns;
        let periods = self.answering_periods(host, id, &urgent);
        let covers = |from: At| {
            let until = from.plus_ns(needed_ns);
            periods.iter().filter(|period| period.start <= from && until <= period.end).count()
        };
        let mut starts = periods.iter().map(|period| period.start);
        if let Some(from) = starts.find(|&from| covers(from) >= self.majority(host) as usize) {
            let what = format!(
                "grant {} of host {host} expired, but it was due at {from}, and a majority answered until {} at least",
                grant.0,
                from.plus_ns(needed_ns)
            );
            self.checker.violation(Rule::NotRenewed, self.now, what);
        }
    }

    /// The time in which a lease was due, and had at most 40 % of its TTL left.
    fn urgent_time(&self, host: usize, id: LeaseId) -> Option<Range<At>> {
        let this = &self.hosts[host];
        let lease = this.leases.get(&id)?;
        let (status, term) = (lease.status?, lease.term?);
        let wanted_at = match lease.renewal? {
            Renewal::OnHeartbeat => term.beat_at?,
            _ => term.since,
        };
        let tenths = if term.is_provisional { 3 } else { 4 };
        let due = status.deadline.minus_ns(u64::from(term.ttl_ms) * NS_PER_MS * tenths / 10);
        let end = status.notice_at.min(validity::notice_at(status.deadline, term.ttl_ms));
        Some(this.clock.at(due).max(wanted_at)..this.clock.at(end).min(self.now))
    }

    /// The parts of this time in which an endpoint answered the host, and would have voted for the lease. Those of one
    /// endpoint do not overlap.
    fn answering_periods(&self, host: usize, id: LeaseId, within: &Range<At>) -> Vec<Range<At>> {
        let refused = self.hosts[host].leases.get(&id).map(|lease| &lease.refused);
        let mut periods = Vec::new();
        for &endpoint in &self.hosts[host].list {
            let since = within.start.minus_ms(self.plan.terms.ttl_ms_high.into());
            let has_refused =
                refused.and_then(|refused| refused.get(&endpoint)).is_some_and(|&at| at >= since);
            if has_refused || !self.voted_since(endpoint, within.start) {
                continue;
            }
            // Nobody knows yet whether a pending call is answered.
            let path = &self.paths[host][endpoint];
            let end = path.pending_since().map_or(within.end, |sent| sent.min(within.end));
            let clipped = |period: &Range<At>| period.start.max(within.start)..period.end.min(end);
            periods.extend(path.answering.periods.iter().map(clipped).filter(|period| !period.is_empty()));
        }
        periods
    }

    /// The longest round trip of a host in this time.
    fn round_trip_ns_max(&self, host: usize, time: Range<At>) -> u64 {
        let active =
            self.plan.faults.iter().filter(|fault| fault.from <= time.end && time.start <= fault.until);
        let mut extra_us = [0; u32::BITS as usize];
        for fault in active {
            if let FaultKind::Slow { endpoint, extra, .. } = fault.kind
                && touches_path(fault.kind, host, endpoint)
            {
                extra_us[endpoint] += extra.us_max();
            }
        }
        (self.plan.network.delay_us_max() + extra_us.into_iter().max().unwrap_or(0)) * 2_000
    }

    /// How many more round trips than one a link needs for a request of each of the host's leases. Acquisitions may take
    /// a quarter of each call.
    fn further_trips(&self, host: usize) -> u64 {
        let flights = (self.plan.network.delay_us_min * 2 / FLIGHT_US).clamp(FLIGHTS.start, FLIGHTS.end);
        self.hosts[host].tasks.len() as u64 / (flights * BATCH_LEN_MAX as u64 * 3 / 4)
    }
}
