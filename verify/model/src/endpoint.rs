//! The operations of the function library on one endpoint, as in `client/proto/src/server/`.

use crate::rules::{ModelMutation, Rules, Tokens};
use crate::state::{Answer, Endpoint, Lock, Op, Owner, Request, UNITS};

impl Endpoint {
    /// Runs a request. `now` is true time, if the configuration has clocks.
    pub fn execute(&mut self, rules: &Rules, now: u8, request: Request) -> Answer {
        match request.op {
            Op::Acquire | Op::Wait | Op::WaitAgain => self.acquire(rules, now, request),
            Op::Extend => self.extend(rules, request),
            Op::Restore => self.restore(rules, request),
            Op::AdvanceToken => self.advance_token(rules, request),
            Op::Grace => self.keep_alive(rules, request),
            Op::Release => self.release(rules, request.owner),
            Op::Lift => {
                self.stripe = self.stripe.max(request.token);
                Answer::Missing
            }
        }
    }

    fn acquire(&mut self, rules: &Rules, now: u8, request: Request) -> Answer {
        if self.quarantine > 0 && !rules.broken(ModelMutation::VotesInQuarantine) {
            return Answer::Quarantined;
        }
        if self.foreign_grace(request.owner) && !rules.broken(ModelMutation::GraceIgnored) {
            return Answer::Held;
        }
        match &mut self.lock {
            None => {
                let token = self.draw(rules, now, request.token);
                if !rules.broken(ModelMutation::StripeAtHandOut) {
                    self.stripe = token;
                }
                self.lock = Some(Lock { owner: request.owner, token, left: request.ttl });
                Answer::Granted(token)
            }
            Some(lock) if lock.owner == request.owner => {
                // An attempt that may ask again counts a yes from its latest request, so the lock must last a
                // full TTL.
                if request.op != Op::Acquire && !rules.broken(ModelMutation::RefreshKeepsExpiry) {
                    lock.left = lock.left.max(request.ttl);
                }
                Answer::Granted(lock.token)
            }
            Some(_) => Answer::Held,
        }
    }

    /// The token that an acquire with this proposal draws.
    pub(crate) fn draw(&self, rules: &Rules, now: u8, proposal: u8) -> u8 {
        let clamped = match rules.tokens {
            Tokens::Off => return 0,
            Tokens::Clocks { slack, .. } if !rules.broken(ModelMutation::ProposalUnclamped) => {
                // Skews are relative to the slowest clock. Adding the slack keeps the lower limit at zero or
                // above.
                let clock = UNITS * (now + self.skew + slack);
                proposal.clamp(clock - UNITS * slack, clock + UNITS * slack)
            }
            _ => proposal,
        };
        clamped.max(self.stripe + 1)
    }

    fn extend(&mut self, rules: &Rules, request: Request) -> Answer {
        match &mut self.lock {
            None => Answer::Missing,
            Some(lock) if lock.owner == request.owner => {
                let shortens = rules.broken(ModelMutation::ExtendShortens);
                lock.left = if shortens { request.ttl } else { lock.left.max(request.ttl) };
                self.stripe = self.stripe.max(request.token);
                if rules.broken(ModelMutation::ExtendDropsGrace) && !self.foreign_grace(request.owner) {
                    self.grace = None;
                }
                self.yes(rules, request.token)
            }
            Some(_) => Answer::Held,
        }
    }

    /// Remembers a holder that has found another owner's lock. Of two claims, the one with the later token stays.
    fn leave_claim(&mut self, rules: &Rules, request: Request) -> Answer {
        let claim = Lock { owner: request.owner, token: request.token, left: request.ttl };
        if rules.broken(ModelMutation::ClaimOverwrites) {
            self.lock = Some(claim);
            return self.yes(rules, request.token);
        }
        if rules.claims && self.claim.is_none_or(|other| other.token <= claim.token) {
            self.claim = Some(claim);
        }
        Answer::Held
    }

    /// Gives a free lock to the holder that has claimed it. Nobody is told, so this is no vote.
    pub(crate) fn grant_claim(&mut self) {
        let is_free = self.quarantine == 0 && self.lock.is_none() && self.grace.is_none();
        let Some(claim) = self.claim.take_if(|_| is_free) else { return };
        self.lock = Some(claim);
        self.stripe = self.stripe.max(claim.token);
    }

    fn restore(&mut self, rules: &Rules, request: Request) -> Answer {
        if self.foreign_grace(request.owner) || self.lock.is_some_and(|lock| lock.owner != request.owner) {
            return self.leave_claim(rules, request);
        }
        if self.lock.is_some() {
            return self.extend(rules, request);
        }
        self.lock = Some(Lock { owner: request.owner, token: request.token, left: request.ttl });
        self.stripe = self.stripe.max(request.token);
        self.yes(rules, request.token)
    }

    fn advance_token(&mut self, rules: &Rules, request: Request) -> Answer {
        let Some(lock) = &mut self.lock else {
            return if rules.broken(ModelMutation::AdvanceUnowned) {
                self.lift(request.token)
            } else {
                Answer::Missing
            };
        };
        if lock.owner != request.owner {
            return if rules.broken(ModelMutation::AdvanceUnowned) {
                self.lift(request.token)
            } else {
                Answer::Held
            };
        }
        if lock.token > request.token && !rules.broken(ModelMutation::AdvanceByOwnerAlone) {
            return Answer::Superseded;
        }
        lock.token = request.token;
        if !rules.broken(ModelMutation::StripeAtHandOut) {
            self.stripe = self.stripe.max(request.token);
        }
        self.yes(rules, request.token)
    }

    /// Only for the mutation that ignores the lock's owner.
    fn lift(&mut self, token: u8) -> Answer {
        self.stripe = self.stripe.max(token);
        Answer::Granted(token)
    }

    fn keep_alive(&mut self, rules: &Rules, request: Request) -> Answer {
        let foreign = |lock: Lock| lock.owner != request.owner;
        if self.lock.is_some_and(foreign) || self.foreign_grace(request.owner) {
            return Answer::Held;
        }
        let left = self.grace.map_or(0, |grace| grace.left).max(request.ttl);
        self.grace = Some(Lock { owner: request.owner, token: 0, left });
        self.yes(rules, 0)
    }

    fn release(&mut self, rules: &Rules, owner: Owner) -> Answer {
        let own = |lock: &mut Lock| lock.owner == owner || rules.broken(ModelMutation::ReleaseUnowned);
        self.lock.take_if(own);
        self.grace.take_if(|grace| grace.owner == owner);
        self.claim.take_if(|claim| claim.owner == owner);
        Answer::Missing
    }

    pub(crate) fn foreign_grace(&self, owner: Owner) -> bool {
        self.grace.is_some_and(|grace| grace.owner != owner)
    }

    /// The reply for a yes. In quarantine, the operation runs, but its reply does not count.
    fn yes(&self, rules: &Rules, token: u8) -> Answer {
        if self.quarantine > 0 && !rules.broken(ModelMutation::VotesInQuarantine) {
            Answer::Quarantined
        } else {
            Answer::Granted(token)
        }
    }

    /// Advances time by a tick.
    pub fn tick(&mut self, rules: &Rules) {
        let claim = (!rules.broken(ModelMutation::ClaimWithoutEnd)).then_some(&mut self.claim);
        for lock in [&mut self.lock, &mut self.grace].into_iter().chain(claim) {
            if let Some(held) = lock {
                held.left -= 1;
                lock.take_if(|lock| lock.left == 0);
            }
        }
        self.tick_queue(rules);
        if !rules.broken(ModelMutation::QuarantineWithoutEnd) {
            self.quarantine = self.quarantine.saturating_sub(1);
        }
    }

    /// Begins a quarantine, because the endpoint's clock is off.
    pub fn distrust(&mut self, rules: &Rules) {
        self.quarantine = rules.quarantine();
    }

    /// Restarts the endpoint without its data. A quarantine follows.
    pub fn forget(&mut self, rules: &Rules) {
        // An older copy of the data may contain earlier waiters.
        let queue = if rules.queue_kept { self.queue } else { Default::default() };
        *self = Self { quarantine: rules.quarantine(), skew: self.skew, queue, ..Self::default() };
    }
}
