//! Checks on the world itself: leftover keys, false losses, wrong refusals. After the faults, a quiet phase
//! checks that every lock can be granted again.

use leasehold_proto::engine::{LeaseId, Refusal, SessionState};
use leasehold_proto::wire::operation::{Operation, Reply};
use leasehold_proto::{LossReason, OwnerId, SetRecord};

use super::engines::ROOT;
use super::faults::is_about_clocks;
use super::host::{address, other_address};
use super::task::AcquireOutcome;
use super::{Event, World};
use crate::checker::{GrantId, Rule};
use crate::plan::Names;
use crate::server::Server;
use crate::situation::Situation;
use crate::time::{At, NS_PER_MS};

/// How long before its deadline a loss may be reported, plus a millisecond for clocks.
const NOTICE_MS_MAX: u32 = 6;
/// Endpoints have at least this long to reply, even if the caller's wait is shorter.
const ANSWER_US_MIN: u64 = 50_000;

/// How long a client pauses after a request to join got no reply.
const JOIN_RETRY_MS: u64 = 250;

/// An owner whose locks must be gone, unless there was a fault since then.
#[derive(Clone, Debug)]
pub(super) struct Remains {
    host: usize,
    /// The servers to check, as bits.
    endpoints: u32,
    operation: Operation,
    since: At,
}

/// A stage of the quiet phase.
#[derive(Clone, Copy, Debug)]
pub(super) enum CalmStage {
    /// Faults are over. Holders release their leases, and clocks are set.
    Begin,
    /// Each host makes one request, so that each notices changed clocks.
    Stir { host: usize },
    /// Quarantines and locks are over. Check what is left.
    Look,
    /// Each host requests each name, and must get it.
    Probe { turn: usize },
}

/// Longer than the last stalled request plus any quarantine or TTL after it.
const QUIET_MS: u64 = 60_000;
/// The most names that each host requests at the end.
const PROBED_NAMES_MAX: usize = 2;
/// How long such a request may take.
const PROBE_WAIT_MS: u64 = 8_000;
/// Clocks with a larger error are set.
const CLOCK_ERROR_US_MAX: u64 = 450_000;

impl World<'_> {
    /// Schedules a check after an owner has released its lock somewhere. The lock must be gone everywhere
    /// once no message can be pending.
    pub(super) fn look_for_remains(&mut self, host: usize, operation: &Operation) {
        if self.hosts[host].released.insert(operation.owner) {
            self.expect_no_lock(host, u32::MAX, operation, self.now);
        }
    }

    /// Schedules a check that these servers, given as bits, have no lock of the operation's owner. Faults that end
    /// before `since` are no excuse.
    pub(super) fn expect_no_lock(&mut self, host: usize, endpoints: u32, operation: &Operation, since: At) {
        let timeout_ms = u64::from(self.plan.terms.request_timeout_ms);
        let delays_ns = self.plan.network.delay_us_max() * 4_000;
        let at = since.plus_ms(timeout_ms * 3 + JOIN_RETRY_MS + 100).plus_ns(delays_ns);
        // A lock that expires before the check proves nothing.
        if at.ns_since(self.now) < u64::from(self.plan.terms.ttl_ms_low) * NS_PER_MS * 9 / 10 {
            let remains = Remains { host, endpoints, operation: operation.clone(), since };
            self.queue.plan(at, Event::Remains(Box::new(remains)));
        }
    }

    pub(super) fn handle_remains(&mut self, remains: &Remains) {
        let Remains { host, endpoints, operation: Operation { name, owner, .. }, since } = remains;
        let place = self.names.iter().position(|other| other == name);
        if !self.was_well(*host, *since) || place.is_some_and(|place| self.was_taken_late(place, *since)) {
            return;
        }
        self.counts.remains_judged += 1;
        for endpoint in self.hosts[*host].list.clone() {
            // A client keeps its releases while an endpoint does not vote. A quarantine outlasts their locks.
            // While it asks such an endpoint again, that endpoint's state is briefly that of a member.
            let reply_by = |at: &At| at.plus_ms(self.plan.terms.request_timeout_ms.into());
            let is_asked_again =
                self.hosts[*host].joined_at.get(&endpoint).is_some_and(|at| self.now <= reply_by(at));
            let votes =
                self.is_member(*host, endpoint) && !is_asked_again && self.voted_since(endpoint, *since);
            let could_go = votes && self.path_was_well(*host, endpoint, *since);
            let remains = endpoints & (1 << endpoint) != 0 && self.holds(endpoint, name, *owner);
            if remains && !votes {
                self.meet(Situation::ReleaseKeptBack);
            }
            if remains && could_go {
                let what = format!(
                    "endpoint {endpoint} still has a lock on {name} that host {host} had released by {since}"
                );
                self.checker.violation(Rule::Litter, self.now, what);
            }
        }
    }

    pub(super) fn holds(&self, endpoint: usize, name: &leasehold_proto::LeaseName, owner: OwnerId) -> bool {
        let lock = self.servers[endpoint].lock(name, self.now);
        lock.is_some_and(|lock| lock.owner == owner)
    }

    /// Whether the host has been running, with a correct clock, since this moment. On a shared machine, it may
    /// have had to wait for a core.
    pub(super) fn was_well(&self, host: usize, since: At) -> bool {
        let this = &self.hosts[host];
        self.cores.is_none() && this.runs() && this.troubles == 0 && this.well_since < since
    }

    /// Whether there has been no fault between the host and the endpoint since this moment.
    pub(super) fn path_was_well(&self, host: usize, endpoint: usize, since: At) -> bool {
        let path = &self.paths[host][endpoint];
        path.up && path.troubles == 0 && path.well_since < since && self.servers[endpoint].is_well()
    }

    /// Whether there has been no fault between any host and the endpoint since this moment.
    pub(super) fn endpoint_was_well(&self, endpoint: usize, since: At) -> bool {
        let listed =
            (0..self.hosts.len()).filter(|&host| self.hosts[host].engines.connected_to(endpoint).is_some());
        listed.into_iter().all(|host| self.path_was_well(host, endpoint, since))
    }

    /// Whether the endpoint has not been in quarantine since this moment.
    pub(super) fn voted_since(&self, endpoint: usize, since: At) -> bool {
        let quarantined = |&(place, _, until): &(usize, At, At)| place == endpoint && until >= since;
        !self.quarantines.iter().any(quarantined) && self.servers[endpoint].quarantine_ms(self.now) == 0
    }

    /// Whether the host counts the endpoint's votes, or will after a quarantine.
    pub(super) fn is_member(&self, host: usize, endpoint: usize) -> bool {
        let this = &self.hosts[host];
        let session = this.engines.connected_to(endpoint).map(|(set, id)| this.engines[set].session(id));
        matches!(session, Some(SessionState::Member { .. }))
    }

    /// Whether replies arrive well before their timeout.
    pub(super) fn answers_in_time(&self) -> bool {
        let network = self.plan.network;
        // A link's own delay has no tail.
        network.delay_us_max() * 4 - network.link_us_max * 2 + 4_000 <= u64::from(self.timeout_ms()) * 1_000
    }

    /// The timeout of requests for the lease with the shortest TTL.
    pub(super) fn timeout_ms(&self) -> u32 {
        self.plan.terms.request_timeout_ms.min(self.plan.terms.ttl_ms_low * 2 / 5)
    }

    /// Whether the holder had enough time to renew when it got its grant: for one round that waits behind
    /// another, and for the early notification. If any member has restarted, the others refuse a round, and are
    /// asked twice before the next. That must fit into the second half of the lease.
    fn could_renew(&self, grant: GrantId) -> bool {
        let has_restarted = self.servers.iter().any(Server::has_restarted);
        let admission_ns = if has_restarted { 3 * 2 * self.plan.network.delay_us_max() * 1_000 } else { 0 };
        let round_ns = u64::from(self.timeout_ms() + NOTICE_MS_MAX) * NS_PER_MS;
        self.checker.time_to_renew_ns(grant) >= round_ns + 2 * admission_ns
    }

    pub(super) fn majority(&self, host: usize) -> u32 {
        self.hosts[host].engines[ROOT].quorum().majority()
    }

    /// The servers that must grant an acquisition that begins now, as bits. They must be a healthy majority
    /// on which the name is free, with no competitor and no pending message about the name. Otherwise no bits
    /// are set.
    pub(super) fn must_grant(&mut self, host: usize, name: usize, wait_ns: u64) -> u32 {
        let delays_us = self.plan.network.delay_us_max() * 4;
        let busy = self.busy[name];
        let is_quiet =
            busy.count == 0 && self.now > busy.quiet_since.plus_ns(delays_us * 1_500 + 10 * NS_PER_MS);
        let awaits_answers = delays_us < ANSWER_US_MIN.max(wait_ns / 1_000);
        if !is_quiet || !awaits_answers || !self.answers_in_time() || self.clocks_wrong_since.is_some() {
            return 0;
        }
        let since = self.now.minus_ms(u64::from(self.plan.terms.request_timeout_ms) * 5 + 1_000);
        if !self.was_well(host, since) || self.has_list(host) {
            return 0;
        }
        let is_free = |&&endpoint: &&usize| {
            self.endpoint_was_well(endpoint, since)
                && self.voted_since(endpoint, self.now)
                && self.is_member(host, endpoint)
                && self.servers[endpoint].is_free(&self.names[name], self.now)
                && !self.servers[endpoint].has_queue(&self.names[name], self.now)
        };
        let free =
            self.hosts[host].list.iter().filter(is_free).fold(0_u32, |free, endpoint| free | 1 << endpoint);
        if free.count_ones() < self.majority(host) {
            return 0;
        }
        self.counts.due_grants += 1;
        free
    }

    /// Checks a refusal of an acquisition that had to succeed.
    pub(super) fn judge_refusal(&mut self, host: usize, id: LeaseId, refusal: &Refusal) {
        let Some(lease) = self.hosts[host].leases.get(&id) else { return };
        let name = lease.name;
        let called = lease.called;
        let due = lease.due;
        // If the voters drew different tokens, some are asked a second time. Then all of them must be
        // healthy.
        let needed = if lease.is_raised { self.hosts[host].list.len() } else { self.majority(host) as usize };
        let is_well = |endpoint: &usize| {
            due & (1 << endpoint) != 0
                && self.endpoint_was_well(*endpoint, called)
                && self.voted_since(*endpoint, called)
                // The host may have learned meanwhile that an operator has moved the set.
                && self.is_member(host, *endpoint)
        };
        let well = (0..self.servers.len()).filter(is_well).count();
        let is_alone = self.busy[name].newest <= called
            && self.busy[name].count <= 1
            && !self.was_taken_late(name, called);
        // The attempt that learns of a new process may have begun with the old one.
        let is_mixed = matches!(refusal, Refusal::Attempt { replies, .. } if replies.contains(&Some(Reply::Contradicted)));
        if due != 0 && is_alone && !is_mixed && self.was_well(host, called) && well >= needed {
            let what = format!(
                "name {name} was free and a majority healthy at {called}, but host {host} was refused: {refusal:?}"
            );
            self.checker.violation(Rule::NoProgress, self.now, what);
        }
    }

    /// Checks that a running holder was notified before its deadline.
    pub(super) fn judge_notice(&mut self, host: usize, grant: GrantId, reason: LossReason) {
        let until = self.checker.until(grant);
        let before = until.minus_ms(u64::from(NOTICE_MS_MAX));
        match reason {
            LossReason::HeldTooLong if self.now > until => self.meet(Situation::AsleepPastHoldTime),
            LossReason::ClockSuspect => self.meet(Situation::OwnClockSuspected),
            _ => {}
        }
        if self.now > until && self.was_well(host, before) {
            let what = format!(
                "grant {} of host {host} expired at {until}, and its holder learned of it later: {reason:?}",
                grant.0
            );
            self.checker.violation(Rule::LateNotice, self.now, what);
        }
    }

    /// Checks a loss: did a majority still hold the lease, and could it have confirmed that?
    pub(super) fn judge_loss(&mut self, host: usize, id: LeaseId, grant: GrantId, reason: LossReason) {
        let faults = &self.plan.faults;
        let why = match reason {
            LossReason::ClockSuspect if !faults.iter().any(|fault| is_about_clocks(fault.kind)) => {
                "its clock is suspected, but all clocks are correct"
            }
            // An operator also moves servers that have failed to form a set for some seconds.
            LossReason::SetReplaced if self.operator.changed_at > At(0) => return,
            // A client that hears another set, and no majority of its own, cannot tell a rival from a successor.
            LossReason::SetReplaced if self.plan.sets.len() > 1 => return,
            LossReason::SetReplaced if !faults.iter().any(|fault| fault.kind.may_replace_set()) => {
                "its set is said to be replaced, but nothing happened to any endpoint"
            }
            LossReason::RivalSet if !self.has_had_two_sets() => "there has never been another set",
            LossReason::RivalSet => return self.meet(Situation::RivalEndsLease),
            LossReason::Revoked if self.revocation_of(host, id).is_none() => "nobody revoked it",
            LossReason::Released => "it was released, although its caller had taken it",
            LossReason::Expired | LossReason::Taken => {
                if !self.could_be_held(host, id, grant, reason) {
                    return;
                }
                "a majority holds it"
            }
            _ => return,
        };
        let what = format!("grant {} of host {host} is lost: {reason:?}, but {why}", grant.0);
        self.checker.violation(Rule::FalseLoss, self.now, what);
    }

    fn could_be_held(&mut self, host: usize, id: LeaseId, grant: GrantId, reason: LossReason) -> bool {
        let Some(lease) = self.hosts[host].leases.get(&id) else { return false };
        let name = lease.name;
        let renews = lease.renews();
        let called = lease.called;
        let owner = lease.owner;
        let window_ms = u64::from(self.plan.terms.ttl_ms_high) * 21 / 20 + 10;
        let since = self.now.minus_ms(window_ms.min(self.recovery_ms())).max(called);
        let is_judged = match reason {
            // A client may notice a step of a clock much later, and does not count that vote.
            LossReason::Expired if self.clocks_wrong_since.is_some() => false,
            LossReason::Expired => renews && self.answers_in_time() && self.could_renew(grant),
            _ => true,
        };
        let (true, Some(owner)) = (is_judged && self.was_well(host, since), owner) else {
            return false;
        };
        let set = self.hosts[host].engines.of_lease(id);
        if set != ROOT && !self.could_have_permit(host, since) {
            return false;
        }
        // Nobody tells a holder that its claim was granted. It finds the lock when it repeats its renewal, which it does
        // within a seventh of the TTL, on a clock that may be slow.
        let retry_ms = lease.status.map_or(0, |status| status.ttl_ms / 7 * 102 / 100);
        let asked_since = self.now.minus_ms(u64::from(retry_ms + NOTICE_MS_MAX));
        let asked_since = At(asked_since.0.saturating_sub(self.plan.network.delay_us_max() * 2_000));
        let refused = lease.refused.clone();
        self.counts.losses_judged += 1;
        let holds = |&&endpoint: &&usize| {
            self.endpoint_was_well(endpoint, since)
                && self.voted_since(endpoint, since)
                && self.is_member(host, endpoint)
                && self.holds(endpoint, &self.names[name], owner)
                && refused.get(&endpoint).is_none_or(|&at| at < asked_since)
        };
        let holding = self.hosts[host].engines.servers(set).iter().filter(holds).count();
        holding >= self.majority(host) as usize
    }

    /// How long after an outage until every lease is renewed that endpoints still hold.
    fn recovery_ms(&self) -> u64 {
        u64::from(self.plan.terms.request_timeout_ms) * 2 + 1_000
    }

    pub(super) fn handle_calm(&mut self, stage: CalmStage) {
        match stage {
            CalmStage::Begin => {
                self.note(|_| "the quiet phase begins".to_owned());
                self.noise = false;
                self.set_clocks();
                for host in 0..self.hosts.len() {
                    for task in 0..self.hosts[host].tasks.len() {
                        self.wind_up(host, task);
                    }
                }
                self.queue.plan(self.now.plus_ms(2_000), Event::Calm(CalmStage::Stir { host: 0 }));
            }
            CalmStage::Stir { host } if host < self.hosts.len() => {
                self.probe(host, 0, 50);
                self.queue.plan(self.now.plus_ms(1_000), Event::Calm(CalmStage::Stir { host: host + 1 }));
            }
            CalmStage::Stir { .. } => {
                // The last quarantine may have just begun, and a lock with the longest TTL just before it.
                self.queue.plan(self.now.plus_ms(QUIET_MS), Event::Calm(CalmStage::Look));
            }
            CalmStage::Look => {
                self.note(|_| "quiet phase: checks for leftover keys".to_owned());
                for endpoint in 0..self.servers.len() {
                    let litter = self.servers[endpoint].litter(self.now);
                    if !litter.is_empty() {
                        let what = format!("endpoint {endpoint} still has {litter:?} after the quiet phase");
                        self.checker.violation(Rule::Litter, self.now, what);
                    }
                }
                self.handle_calm(CalmStage::Probe { turn: 0 });
            }
            CalmStage::Probe { turn } => {
                let names = self.names.len().min(PROBED_NAMES_MAX);
                let host = turn / names;
                let name = turn % names;
                if host == self.hosts.len() {
                    self.over = true;
                    return;
                }
                if !self.leads_to_majority(host) {
                    self.handle_calm(CalmStage::Probe { turn: turn + names });
                    return;
                }
                self.probing = Some(turn);
                self.probe(host, name, PROBE_WAIT_MS);
            }
        }
    }

    fn probe(&mut self, host: usize, name: usize, wait_ms: u64) {
        self.hosts[host].tasks[0].is_probe = true;
        self.begin_asking(host, 0, name, wait_ms);
    }

    /// Handles the result of a request in the last stage.
    pub(super) fn probed(&mut self, host: usize, task: usize, asked: &AcquireOutcome) {
        self.hosts[host].tasks[task].is_probe = false;
        self.rest(host, task);
        let Some(turn) = self.probing.take() else {
            return;
        };
        let is_early = !self.majority_votes() || self.now < self.operator.changed_at.plus_ms(QUIET_MS);
        if *asked != AcquireOutcome::Granted && is_early && self.probes_put_off <= self.hosts.len() {
            // An operator needed long to repair the set. Or this request has just revealed an old step of a clock.
            // Wait for the resulting quarantine: once for each host, and once more for a repair that ends late.
            self.probes_put_off += 1;
            self.meet(Situation::QuietPhaseTooShort);
            self.queue.plan(self.now.plus_ms(QUIET_MS), Event::Calm(CalmStage::Probe { turn }));
            return;
        }
        if *asked != AcquireOutcome::Granted {
            let what = format!("after the quiet phase, host {host} did not get a lock: {asked:?}");
            self.checker.violation(Rule::NoProgress, self.now, what);
        }
        self.queue.plan(self.now.plus_ms(1_000), Event::Calm(CalmStage::Probe { turn: turn + 1 }));
    }

    fn majority_votes(&self) -> bool {
        let votes = |endpoint: &usize| self.voted_since(*endpoint, self.now);
        let in_quarantine = (0..self.servers.len()).filter(|endpoint| !votes(endpoint)).count();
        in_quarantine == 0 || self.clocks_wrong_since.is_none() && self.voting_set().is_some()
    }

    /// Sets clocks with large errors, because endpoints whose clocks differ do not vote together.
    fn set_clocks(&mut self) {
        for server in &mut self.servers {
            let error_us = server.clock_error_us(self.now);
            if error_us.unsigned_abs() > CLOCK_ERROR_US_MAX {
                server.step_ms(self.now, -error_us / 1_000);
                self.clocks_wrong_since.get_or_insert(self.now);
            }
        }
    }

    /// Whether the host's list contains a majority of the voting set, not counting members that lost their
    /// data. A client with a short list cannot restore those.
    fn leads_to_majority(&mut self, host: usize) -> bool {
        // An even list creates no set, as its error says.
        let Some(set) = self.voting_set() else { return self.hosts[host].list.len() % 2 == 1 };
        // A client that reaches two sets uses neither.
        if self.voting_sets().any(|other| other.set != set.set) {
            self.meet(Situation::TwoSetsVote);
            return false;
        }
        // A promoted replica with another record of the same addresses is no excuse: clients or an operator bring it back.
        let is_same =
            |record: &SetRecord| record.set == set.set || set.failovers && record.has_addresses_of(set);
        let votes = |server: &&usize| {
            self.servers[**server].membership().is_some_and(|(record, votes)| votes && is_same(record))
        };
        let is_named = |server: &usize| {
            let names = [address(self.plan, *server), other_address(*server)];
            set.members.iter().any(|member| names.iter().any(|name| *member.address == **name))
        };
        let voting = self.hosts[host].list.iter().filter(votes);
        // Only a client that reaches every member can bring a new process into a set for failovers, or one at an address
        // that the set has not recorded.
        let needs_all = set.failovers || self.hosts[host].plan.names == Names::Other;
        let (listed, members) = (voting.filter(|server| is_named(server)).count(), set.members.len());
        if needs_all && (members / 2 + 1..members).contains(&listed) {
            self.meet(Situation::ListLacksMember);
            return false;
        }
        listed > members / 2
    }

    /// Records that a message about leases on a name was lost, duplicated or stalled.
    pub(super) fn note_disturbed_name(&mut self, host: usize, name: &leasehold_proto::LeaseName) {
        let leases = self.hosts[host].leases.values().filter(|lease| self.names[lease.name] == *name);
        leases.filter_map(|lease| lease.grant).for_each(|grant| self.checker.noise(grant));
    }
}
