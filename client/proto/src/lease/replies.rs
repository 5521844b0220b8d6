//! What the endpoints' replies do to a held lease: they extend its deadline, end it, or confirm its release.

use super::round::{ActiveRound, Progress, Purpose};
use super::{HeldLease, LeaseEvent, LossReason, State};
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;
use crate::wire::operation::{Action, Reply, Request, Round, Vote};

impl HeldLease {
    /// Handles a reply from an endpoint. Read `now` after the reply has arrived.
    pub fn handle_reply(&mut self, now: Moment, endpoint: EndpointId, round: Round, reply: &Reply) {
        let notice_at = self.notice_at();
        match &mut self.state {
            State::Held if now >= notice_at => self.expire(),
            State::Held => self.count(now, endpoint, round, reply),
            State::Releasing { tally, .. } if round == self.round => {
                tally.cast(endpoint, release_vote(reply));
                if tally.has_majority() {
                    self.end_release(true);
                } else if tally.has_failed() {
                    self.end_release(false);
                }
            }
            _ => {}
        }
    }

    /// Counts a reply that arrived before the old deadline.
    fn count(&mut self, now: Moment, endpoint: EndpointId, round: Round, reply: &Reply) {
        let Some(index) = self.rounds.iter().position(|active| active.round == round) else {
            return;
        };
        if matches!(reply, Reply::Revoked(_)) {
            // One endpoint is enough: the operator's command may have been interrupted, and ending a lease
            // early is always safe.
            self.end_early(LossReason::Revoked);
            return;
        }
        let active = &mut self.rounds[index];
        let newest = round == self.round;
        let lacks_lock = matches!(reply, Reply::Missing | Reply::Held { .. });
        // A request that is made now may reach a process that has given up one of this round's voters.
        let may_restore = newest && active.awaits(endpoint) && !active.is_contradicted;
        if lacks_lock && active.purpose == Purpose::Renew && may_restore {
            let action = Action::Restore { ttl_ms: active.ttl_ms, fence: self.fence };
            self.request = Some(Request { endpoints: EndpointSet::from(endpoint), round, action });
            // The reply to the restore is the vote. Behind another owner's lock, it only leaves a claim.
            if *reply == Reply::Missing {
                return;
            }
        }
        let progress = active.count(endpoint, reply);
        let active = *active;
        if active.purpose == Purpose::Renew {
            self.shortfall.handle_reply(endpoint, reply, active.t0, active.ttl_ms);
        }
        if let Reply::Quarantined { left_ms } = *reply
            && newest
            && active.is_unconfirmed()
        {
            // The usual retry may come too late.
            self.renewal.bring_forward(now.plus_ms(left_ms));
        }
        match (progress, active.purpose) {
            (Progress::Taken, _) => self.lose(LossReason::Taken),
            (Progress::Carried, Purpose::Renew | Purpose::Grace) => self.carry(active),
            // The next round has the new roster, and tells a caller who waits for this one.
            (Progress::Failed, Purpose::Renew) if newest && active.is_contradicted => {
                self.renewal.bring_forward(active.t0);
            }
            // A round that a newer one has replaced has the newer one's outcome. It may fail only because its requests
            // were replaced in the queue.
            (Progress::Failed, Purpose::Renew | Purpose::Grace) if newest => {
                self.events.push_back(LeaseEvent::RenewalFailed { t0: active.t0 });
                // Endpoints that refuse a grace lock may still renew the lock. And a round that has timed out has waited
                // long enough.
                if active.purpose == Purpose::Grace || active.t0.plus_ms(self.reply_timeout_ms.into()) <= now
                {
                    self.renewal.bring_forward(active.t0);
                } else {
                    self.renewal.handle_failure(active.t0, self.deadline, self.ttl_ms, round);
                }
            }
            (Progress::Open, Purpose::Renew) if active.has_majority() => self.voters = active.voters(),
            (_, Purpose::Spread) if reply.vote() == Vote::Yes => self.voters.insert(endpoint),
            _ => {}
        }
        if reply.vote() == Vote::Yes {
            self.confirm_earlier(&active, endpoint);
        }
        if active.purpose == Purpose::Renew && active.voters() == self.quorum.all() {
            self.forget_rounds_before(active.round.next());
        }
    }

    /// Counts a confirmation for earlier rounds too, because the endpoint now keeps the lock for longer than
    /// they requested. If rounds take longer than the retry interval, no single round may reach a majority on
    /// its own.
    fn confirm_earlier(&mut self, later: &ActiveRound, endpoint: EndpointId) {
        let carried =
            self.rounds.iter_mut().filter_map(|active| active.confirm_by(later, endpoint).then_some(*active));
        if let Some(newest) = carried.last() {
            self.carry(newest);
        }
    }

    /// Extends the deadline after a majority has confirmed a round. Older rounds no longer matter.
    fn carry(&mut self, active: ActiveRound) {
        let old_deadline = self.deadline;
        self.deadline = old_deadline.max(active.deadline());
        let grace = active.purpose == Purpose::Grace;
        self.degraded = grace;
        if !grace {
            self.voters = active.voters();
            self.grow_at = None;
            self.renewal.handle_renewed();
            self.schedule_renewal(active.t0, active.ttl_ms);
        }
        self.warned = false;
        self.is_backlogged = false;
        self.forget_rounds_before(active.round);
        self.unconfirmed_since =
            self.rounds.iter().find(|later| later.is_unconfirmed()).map(|later| later.t0);
        self.events.push_back(LeaseEvent::Renewed { t0: active.t0, old_deadline, grace });
    }

    /// Frees the buffer, because a client may hold very many leases.
    fn forget_rounds_before(&mut self, round: Round) {
        self.rounds.retain(|active| active.round >= round);
        self.rounds.shrink_to_fit();
    }
}

/// Whether this reply to a release proves that the owner no longer has the lock.
fn release_vote(reply: &Reply) -> Vote {
    match reply {
        Reply::Released | Reply::Missing | Reply::Held { .. } => Vote::Yes,
        Reply::Unknown(_) => Vote::Unknown,
        _ => Vote::No,
    }
}
