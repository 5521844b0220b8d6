//! The counts of one run, or of many.

use std::ops::AddAssign;

use crate::plan::KINDS;

/// The counts of one run, or their sums over many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Granted leases.
    pub grants: u64,
    /// The grants before any client founded a second set.
    pub judged_for_fencing: u64,
    /// Those among them in runs whose clocks keep their bounds.
    pub judged_for_exclusion: u64,
    /// Runs in which a client founded a second set, as an exception in `docs/guarantees.md` allows.
    pub second_set_runs: u64,
    /// Runs with a set for failovers, and their grants.
    pub failover_runs: u64,
    /// See `failover_runs`.
    pub failover_grants: u64,
    /// Runs in which a server started with a copy of another's data.
    pub copy_runs: u64,
    /// Runs in which one client held crowds of leases.
    pub crowd_runs: u64,
    /// Grants by sets that a directory lists.
    pub listed_grants: u64,
    /// Attempts to acquire.
    pub attempts: u64,
    /// Simulated events.
    pub events: u64,
    /// Virtual time, in milliseconds.
    pub virtual_ms: u64,
    /// Writes to protected resources.
    pub writes: u64,
    /// Writes by holders whose lease was over. Fencing exists for these.
    pub acts_when_over: u64,
    /// Writes by holders whose successor had already written. Each was rejected, or is a violation.
    pub stale_writes: u64,
    /// Grants handed out while an earlier holder was still acting.
    pub stale_holder_overlaps: u64,
    /// Leases that were reported as lost.
    pub lost: u64,
    /// Successful renewals, and those among them that used grace locks.
    pub renewals: u64,
    /// See `renewals`.
    pub grace_renewals: u64,
    /// Attempts that had to succeed, because the lock was free and a majority healthy.
    pub due_grants: u64,
    /// Callers of a steady stream whose wait was compared with the round trips of their links.
    pub callers_judged: u64,
    /// Moments at which a name had a waiter but no holder, in plans with undisturbed recipes.
    pub idleness_judged: u64,
    /// Lost leases that were checked for a false loss.
    pub losses_judged: u64,
    /// Expired leases that were checked for three rounds in which they could have been renewed.
    pub expiries_judged: u64,
    /// Locks of long leases that had to exist on an endpoint.
    pub locks_judged: u64,
    /// New processes that had to vote within a second, and those among them whose pages several clients carried.
    pub restarts_judged: u64,
    /// See `restarts_judged`.
    pub carriers_relieved: u64,
    /// Grants after a wait.
    pub waited: u64,
    /// Locks that endpoints granted to waiters, and those among them whose notification was lost.
    pub hand_overs: u64,
    /// See `hand_overs`.
    pub hand_overs_lost: u64,
    /// Reminders to far waiters that have reached the front of a queue.
    pub reminders: u64,
    /// Connections for notifications that stayed at an old primary.
    pub stranded: u64,
    /// Connections that a client reset when it gave them up.
    pub resets: u64,
    /// Calls that ran after their client had given up the connection, and the locks that they took for released owners.
    pub late_calls: u64,
    /// See `late_calls`.
    pub late_locks: u64,
    /// Checks of a free lock with waiters and a healthy majority.
    pub queues_judged: u64,
    /// The longest time that such a lock stayed free, in microseconds.
    pub starved_us_max: u64,
    /// Owners whose locks were checked after they had to be gone.
    pub remains_judged: u64,
    /// Grants that were exposed to any fault.
    pub exposed_any: u64,
    /// Grants that were exposed to each kind of fault, in the order of [`KINDS`].
    pub exposed: [u64; KINDS.len()],
}

impl AddAssign<&Self> for Counts {
    fn add_assign(&mut self, other: &Self) {
        self.grants += other.grants;
        self.judged_for_fencing += other.judged_for_fencing;
        self.judged_for_exclusion += other.judged_for_exclusion;
        self.second_set_runs += other.second_set_runs;
        self.failover_runs += other.failover_runs;
        self.failover_grants += other.failover_grants;
        self.copy_runs += other.copy_runs;
        self.crowd_runs += other.crowd_runs;
        self.listed_grants += other.listed_grants;
        self.attempts += other.attempts;
        self.events += other.events;
        self.virtual_ms += other.virtual_ms;
        self.writes += other.writes;
        self.acts_when_over += other.acts_when_over;
        self.stale_writes += other.stale_writes;
        self.stale_holder_overlaps += other.stale_holder_overlaps;
        self.lost += other.lost;
        self.renewals += other.renewals;
        self.grace_renewals += other.grace_renewals;
        self.due_grants += other.due_grants;
        self.callers_judged += other.callers_judged;
        self.idleness_judged += other.idleness_judged;
        self.losses_judged += other.losses_judged;
        self.expiries_judged += other.expiries_judged;
        self.locks_judged += other.locks_judged;
        self.restarts_judged += other.restarts_judged;
        self.carriers_relieved += other.carriers_relieved;
        self.waited += other.waited;
        self.hand_overs += other.hand_overs;
        self.hand_overs_lost += other.hand_overs_lost;
        self.reminders += other.reminders;
        self.stranded += other.stranded;
        self.resets += other.resets;
        self.late_calls += other.late_calls;
        self.late_locks += other.late_locks;
        self.queues_judged += other.queues_judged;
        self.starved_us_max = self.starved_us_max.max(other.starved_us_max);
        self.remains_judged += other.remains_judged;
        self.exposed_any += other.exposed_any;
        for (sum, more) in self.exposed.iter_mut().zip(other.exposed) {
            *sum += more;
        }
    }
}
