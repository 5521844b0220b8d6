//! A simulated server: the in-memory store, its own clock, and a process that can die, hang, forget data, or
//! get other data.

mod cache;
mod hand_overs;
mod mutated;
mod mutated_pages;
mod split;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use hand_overs::HandOvers;
use leasehold_proto::LeaseName;
use leasehold_proto::engine::{Answer, Ask};
use leasehold_proto::server::store::{Data as OtherData, Role, Store, Votes};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::call::CallError;
use leasehold_proto::wire::lock_record::{Lock, REVOCATION_MS};
use leasehold_proto::wire::operation::Operation;
use leasehold_proto::{ClientId, JoinReply, JoinRequest, LockRecord, OwnerId, SetRecord, Space};

use crate::mutation::SimMutation;
use crate::plan::{Data, ServerPlan};
use crate::time::{At, Clock, NS_PER_MS};

/// The number of older data sets to keep.
const EARLIER_LEN: usize = 64;
/// How far apart they are, in milliseconds.
pub(crate) const SNAPSHOT_MS: u64 = 400;
/// The clock error at which the clock is corrected.
const CLOCK_ERROR_US_MAX: u64 = 400_000;
/// The servers' time at the start, in microseconds since 1970.
pub(crate) const BEGIN_US: u64 = 1_763_806_000_000_000;

pub(crate) struct Server {
    space: Space,
    store: Store,
    clock: Clock,
    /// How much faster the clock normally runs, in millionths.
    rate_ppm: i64,
    is_running_off: bool,
    /// Whether this process has loaded the function library.
    knows_library: bool,
    /// The number of the current process. A connection leads to one process.
    pub(crate) process: u64,
    /// The number of times the store was recreated.
    incarnations: u64,
    /// The number of active faults that keep the server down, or paused.
    pub(crate) down: u32,
    pub(crate) hung: u32,
    pub(crate) serves_pages: bool,
    mutated: mutated_pages::MutatedPages,
    earlier: VecDeque<(At, Store)>,
    /// Another database on the same server.
    other_data: OtherData,
    mutation: Option<SimMutation>,
    /// The longest TTL of the requested leases.
    ttl_ms_high: u32,
    /// The clients that are notified of hand-overs.
    listeners: BTreeSet<ClientId>,
    hand_overs: HandOvers,
    /// Whether a function has been called since the process started.
    is_settled: bool,
    /// The old primary, while it still serves some hosts.
    old: Option<split::OldPrimary>,
    /// The data of a replica whose link is down.
    replica: Option<Store>,
}

impl Server {
    pub(crate) fn new(
        plan: ServerPlan,
        place: usize,
        ttl_ms_high: u32,
        mutation: Option<SimMutation>,
    ) -> Self {
        let incarnations = (place as u64 + 1) << 32;
        let begin_us = BEGIN_US.saturating_add_signed(plan.offset_us);
        Self {
            space: Space { namespace: "lh".to_owned(), database: 0 },
            store: Store::new(incarnations),
            clock: Clock::new(begin_us * 1_000, plan.rate_ppm),
            rate_ppm: plan.rate_ppm,
            is_running_off: false,
            knows_library: false,
            process: 0,
            incarnations,
            down: 0,
            hung: 0,
            serves_pages: true,
            mutated: mutated_pages::MutatedPages::default(),
            earlier: VecDeque::new(),
            other_data: OtherData::default(),
            mutation,
            ttl_ms_high,
            listeners: BTreeSet::new(),
            hand_overs: HandOvers::default(),
            is_settled: false,
            old: None,
            replica: None,
        }
    }

    /// Declares the server new, as `lh_new` does.
    pub(crate) fn declare_new(&mut self, now: At) {
        self.execute(now, &Ask::Join(JoinRequest::DeclareNew));
    }

    pub(crate) fn is_well(&self) -> bool {
        self.down == 0 && self.hung == 0
    }

    /// The server's clock, in microseconds since 1970.
    pub(crate) fn time_us(&self, now: At) -> u64 {
        self.clock.read_ns(now) / 1_000
    }

    /// The remaining quarantine, in milliseconds.
    pub(crate) fn quarantine_ms(&self, now: At) -> u64 {
        self.store.quarantined_until_us(&self.space).saturating_sub(self.time_us(now)).div_ceil(1_000)
    }

    /// The server's set, and whether it votes there.
    pub(crate) fn membership(&self) -> Option<(&SetRecord, bool)> {
        self.store.membership(&self.space).map(|(record, voter)| (record, voter.is_some()))
    }

    /// Its reply to a look. A copy is asked, because a look could start a quarantine.
    pub(crate) fn look(&self, now: At) -> Option<JoinReply> {
        self.store.clone().join(&self.space, &JoinRequest::Look, self.time_us(now)).ok()
    }

    /// Whether its process is confirmed in a roster.
    pub(crate) fn is_confirmed(&self, now: At) -> bool {
        self.look(now).and_then(|reply| reply.roster).is_some_and(|accepted| accepted.is_confirmed)
    }

    /// The text that batches must name.
    pub(crate) fn voter(&self) -> Option<&str> {
        self.store.membership(&self.space).and_then(|(_, voter)| voter)
    }

    /// A name's lock.
    pub(crate) fn lock(&self, name: &LeaseName, now: At) -> Option<Lock> {
        self.show(name, now).lock
    }

    /// The record that `leasehold status` shows of a name.
    pub(crate) fn show(&self, name: &LeaseName, now: At) -> LockRecord {
        let names = std::slice::from_ref(name);
        self.store.show(&self.space, names, self.time_us(now)).pop().unwrap_or_default()
    }

    /// Forbids an owner to renew its lease.
    pub(crate) fn revoke(&mut self, owner: OwnerId, now: At) {
        let time_us = self.time_us(now);
        let key = self.space.revoked_key(owner);
        let written = self.store.write(&self.space, &key, "an operator said so", REVOCATION_MS, time_us);
        written.expect("no simulated server stays a replica");
    }

    /// Whether a name has neither a lock nor a grace lock.
    pub(crate) fn is_free(&self, name: &LeaseName, now: At) -> bool {
        !self.show(name, now).exists()
    }

    /// Whether a name has a wait queue.
    pub(crate) fn has_queue(&self, name: &LeaseName, now: At) -> bool {
        !self.store.waiters(&self.space, name, self.time_us(now)).is_empty()
    }

    /// Keys and locks that must not remain. Membership, tokens and revocations may.
    pub(crate) fn litter(&self, now: At) -> Vec<String> {
        let (kept, time_us) = ([self.space.member_key(), self.space.mark_key()], self.time_us(now));
        let keys = self.store.iter(time_us).map(|(key, _, _)| key.to_owned());
        keys.filter(|key| !kept.contains(key)).chain(self.store.list(&self.space, time_us)).collect()
    }

    /// Keeps a copy of the current data. A crash may restore it.
    pub(crate) fn snapshot(&mut self, now: At) {
        if self.earlier.len() == EARLIER_LEN {
            self.earlier.pop_front();
        }
        self.earlier.push_back((now, self.store.clone()));
    }

    /// Writes everything to disk, as for an operator. A restart then restores no older data.
    pub(crate) fn save(&mut self, now: At) {
        self.earlier.clear();
        self.snapshot(now);
    }

    /// The latest copy of the data from `at` or earlier.
    fn data_of(&self, at: At) -> Option<&Store> {
        let taken = self.earlier.iter().rev().find(|(taken, _)| *taken <= at);
        taken.or_else(|| self.earlier.front()).map(|(_, store)| store)
    }

    /// Whether the server has started again since the run began.
    pub(crate) const fn has_restarted(&self) -> bool {
        self.incarnations & u32::MAX as u64 != 0
    }

    /// Ends the process.
    pub(crate) fn die(&mut self) {
        self.forget_listeners();
        self.process += 1;
    }

    /// Starts a new process.
    pub(crate) fn start(&mut self, now: At, data: Data) {
        self.is_settled = false;
        let incarnation = self.next_incarnation();
        let earlier = match data {
            Data::Kept | Data::Lost => None,
            Data::LastSecondLost => self.data_of(now),
            Data::Older { ms } => self.data_of(now.minus_ms(ms)),
        };
        match (data, earlier.cloned()) {
            (_, Some(earlier)) => self.store.restart_from(&earlier, incarnation),
            (Data::Lost, None) => {
                self.knows_library = false;
                self.other_data = OtherData::default();
                self.store.restart_empty(incarnation);
            }
            (_, None) => self.store.restart(incarnation),
        }
    }

    /// Restarts the process with a copy of another server's data.
    pub(crate) fn start_copy(&mut self, original: &Self) {
        self.die();
        self.is_settled = false;
        let incarnation = self.next_incarnation();
        self.store.restart_from(&original.store, incarnation);
    }

    /// Ends the process, and gives its address to the spare's. An empty server starts in the spare's place.
    pub(crate) fn give_way(&mut self, spare: &mut Self, now: At) {
        self.die();
        spare.die();
        std::mem::swap(&mut self.store, &mut spare.store);
        std::mem::swap(&mut self.clock, &mut spare.clock);
        std::mem::swap(&mut self.rate_ppm, &mut spare.rate_ppm);
        self.next_incarnation();
        spare.start(now, Data::Lost);
    }

    /// Loses keys and votes, but not the place in the set. A real server is in that state when it returns from a time as a replica,
    /// in which another has voted for it. A mere `FLUSHALL` is an [eviction](Self::evict) of all keys.
    pub(crate) fn flush(&mut self) {
        self.store.flush();
        self.store.change_history();
        self.drop_votes();
    }

    fn drop_votes(&mut self) {
        self.store.votes_mut(&self.space).into_iter().for_each(|votes| *votes = Votes::default());
    }

    /// Swaps the data with the other database's.
    pub(crate) fn swap_data(&mut self) {
        self.store.swap_data(&mut self.other_data);
    }

    /// Empties the other database.
    pub(crate) fn flush_other_data(&mut self) {
        self.other_data = OtherData::default();
    }

    /// Replaces the data with an older copy, in a new process or in the running one, as when a server copies
    /// a replica's data. Either way, the function library starts again.
    pub(crate) fn go_back(&mut self, now: At, lag_ms: u64, within: bool) {
        let earlier = self.data_of(now.minus_ms(lag_ms)).cloned();
        if !within {
            self.die();
        }
        self.is_settled = false;
        let incarnation = self.next_incarnation();
        match earlier {
            Some(earlier) => self.store.restart_from(&earlier, incarnation),
            None => self.store.restart(incarnation),
        }
        for &client in &self.listeners {
            self.store.listen(client);
        }
    }

    /// Lets a replica keep the current data.
    pub(crate) fn cut_off_replica(&mut self) {
        self.replica = Some(self.store.clone());
    }

    /// Ends the process, and promotes the replica that was cut off.
    pub(crate) fn promote_replica(&mut self) {
        let Some(replica) = self.replica.take() else { return };
        self.die();
        self.is_settled = false;
        let incarnation = self.next_incarnation();
        self.store.restart_from(&replica, incarnation);
        if self.mutation != Some(SimMutation::PromotedDeclared) {
            self.store.set_role(Role::Replica);
            self.store.set_role(Role::Master);
        }
    }

    const fn next_incarnation(&mut self) -> u64 {
        self.incarnations += 1;
        self.incarnations
    }

    /// Runs a call.
    pub(crate) fn execute(&mut self, now: At, ask: &Ask) -> Answer {
        let time_us = self.time_us(now);
        let answer = match ask {
            Ask::Join(request) => {
                self.knows_library = true;
                let is_withheld = !self.serves_pages && matches!(request, JoinRequest::ReadPage { .. });
                let request = if is_withheld { &JoinRequest::Look } else { request };
                let reply = match self.mutation {
                    Some(mutation) => self.join_mutated(mutation, request, time_us),
                    None => self.store.join(&self.space, request, time_us),
                };
                Answer::Join(reply.map_err(|reason| CallError::refusal(&reason)))
            }
            Ask::Run { .. } if !self.knows_library => return Answer::Run(Err(CallError::NoLibrary)),
            Ask::Run { voter, operations } => {
                let reply = if self.mutation.is_some() || !self.listeners.is_empty() {
                    self.run_one_by_one(voter, operations, time_us)
                } else {
                    self.store.run(&self.space, voter, operations, time_us)
                };
                Answer::Run(reply.map_err(|reason| CallError::refusal(&reason)))
            }
        };
        self.is_settled = true;
        answer
    }

    /// Runs a batch one operation at a time, so that each hand-over is checked before the next operation can
    /// change the lock.
    fn run_one_by_one(
        &mut self,
        voter: &str,
        operations: &[Operation],
        time_us: u64,
    ) -> Result<BatchReply, Arc<str>> {
        let mut all = Vec::with_capacity(operations.len());
        for operation in operations {
            let one = std::slice::from_ref(operation);
            let reply = match self.mutation {
                Some(mutation) => self.run_mutated(mutation, voter, operation, time_us)?,
                None => self.store.run(&self.space, voter, one, time_us)?,
            };
            match reply {
                BatchReply::Done { replies, .. } => all.extend(replies),
                not_admitted @ BatchReply::NotAdmitted(_) => return Ok(not_admitted),
            }
            self.take_hand_overs(time_us);
        }
        if operations.is_empty() {
            return self.store.run(&self.space, voter, operations, time_us);
        }
        Ok(BatchReply::Done { server_time_us: Some(time_us), replies: all })
    }

    /// Steps the clock.
    pub(crate) fn step_ms(&mut self, now: At, ms: i64) {
        self.clock.step_ns(now, ms.saturating_mul(i64::try_from(NS_PER_MS).unwrap_or(i64::MAX)));
    }

    /// The error of the clock, in microseconds.
    pub(crate) fn clock_error_us(&self, now: At) -> i64 {
        self.time_us(now).cast_signed() - (BEGIN_US + now.0 / 1_000).cast_signed()
    }

    /// Changes the rate of the clock. `None` restores its normal rate.
    pub(crate) fn set_rate(&mut self, now: At, rate_ppm: Option<i64>) {
        self.is_running_off = rate_ppm.is_some();
        self.clock.set_rate(now, rate_ppm.unwrap_or(self.rate_ppm));
    }

    /// Keeps the clock close to true time, like a time service: if it is too far off, its rate is reversed.
    pub(crate) fn slew(&mut self, now: At) {
        let error_us = self.clock_error_us(now);
        let is_far = error_us.unsigned_abs() > CLOCK_ERROR_US_MAX && !self.is_running_off;
        if is_far && error_us.signum() == self.rate_ppm.signum() {
            self.rate_ppm = -self.rate_ppm;
            self.clock.set_rate(now, self.rate_ppm);
        }
    }
}
