//! The wait queue. An acquire that finds the lock held waits on the endpoint. When the lock is released, the
//! endpoint hands it over to the first waiter in the same step, and notifies that client.
//!
//! A holder that lacks its lock on an endpoint claims it there, and gets it at the next release, before any waiter.
//!
//! Tickets may have any order, and a different one on each endpoint, so any waiter may be the first. Pausing
//! a waiter needs no separate step: its notification arrives late.
//!
//! The model's queue holds only fresh requests. A far waiter whose request is older keeps its place on a server, but is granted
//! nothing, so here it is absent. Keeping a place and being reminded change no lock, and only decide when it asks again.

use crate::rules::{ModelMutation, Rules};
use crate::state::{
    AGAIN, ASKS, Answer, Column, Endpoint, Lock, Op, Owner, Phase, Purpose, Request, Round, Slot, State,
    VOTE, Waiter, Wire, Won,
};

/// The rounds in which an attempt asks, in order.
const PLACES: [usize; ASKS] = [VOTE, AGAIN];

impl Endpoint {
    /// The waiters to which this request may hand the lock over. `None` means no waiter.
    pub fn firsts(&self, rules: &Rules, request: Request) -> impl Iterator<Item = Option<usize>> {
        let Request { op, owner, .. } = request;
        let gives = match op {
            Op::Acquire | Op::Wait | Op::WaitAgain => {
                self.quarantine == 0 && self.lock.is_none() && !self.foreign_grace(owner)
            }
            Op::Release => {
                let votes = self.quarantine == 0 || rules.broken(ModelMutation::HandOverInQuarantine);
                votes && (self.frees(owner) || rules.broken(ModelMutation::UndoGives))
            }
            _ => false,
        };
        // A release serves a claim before all waiters.
        let gives = gives && self.claim.is_none_or(|claim| op.asks() || claim.owner == owner);
        // The requester acquires the lock itself. A client that releases may have another attempt in the
        // queue.
        let other = move |waiter: Waiter| {
            let Owner { client, .. } = waiter.request.owner;
            if op.asks() { client != owner.client } else { waiter.request.owner != owner }
        };
        let queue = self.queue.map(|waiter| gives && waiter.is_some_and(other));
        // The requester may have waited longest. Without reliable clocks, a waiter may also have expired.
        let nobody = op.asks() || !queue.contains(&true) || !rules.timed();
        let clients = queue.into_iter().enumerate().filter(|(_, may)| *may).map(|(client, _)| Some(client));
        nobody.then_some(None).into_iter().chain(clients)
    }

    /// Whether a release by this owner frees the lock.
    fn frees(&self, owner: Owner) -> bool {
        let own = |lock: Lock| lock.owner == owner;
        self.lock.or(self.grace).is_some_and(own)
    }

    /// Removes expired waiters.
    pub(crate) fn tick_queue(&mut self, rules: &Rules) {
        if rules.broken(ModelMutation::WaiterWithoutEnd) {
            return;
        }
        for place in &mut self.queue {
            if let Some(waiter) = place {
                waiter.left -= 1;
                place.take_if(|waiter| waiter.left == 0);
            }
        }
    }

    /// Removes an owner from the queue.
    fn leave(&mut self, owner: Owner) {
        self.queue[usize::from(owner.client)].take_if(|waiter| waiter.request.owner == owner);
    }
}

impl Wire {
    /// The endpoint's vote: its reply to the latest request that was answered.
    #[must_use]
    pub fn vote(&self) -> Option<(usize, Answer)> {
        [AGAIN, VOTE].into_iter().find_map(|round| match self.slots[round] {
            Slot::Counted(answer) => Some((round, answer)),
            _ => None,
        })
    }

    /// Handles a reply of this round, which makes replies to older rounds obsolete. Returns whether there was
    /// a notification among those.
    pub fn forget_older(&mut self, round: usize) -> bool {
        if round != AGAIN {
            return false;
        }
        self.abandon(VOTE);
        self.told = [false; ASKS];
        self.notifications[0].take().is_some()
    }

    /// Stops waiting for replies, because the vote is decided.
    pub fn leave_to_itself(&mut self) {
        PLACES.into_iter().for_each(|round| self.abandon(round));
        self.notifications = [None; ASKS];
        self.told = [false; ASKS];
    }
}

impl Column {
    /// Sets the lock and the pending requests of an earlier holder. It is modelled as an attempt of the first
    /// client before its first one.
    pub fn precede(&mut self, rules: &Rules) {
        let owner = Owner::default();
        let token = 0;
        let ttl = rules.ttls[0];
        if !rules.predecessor.is_empty() {
            self.endpoint.lock = Some(Lock { owner, token, left: ttl });
        }
        for &op in rules.predecessor {
            self.wires[0].stray(Request { op, owner, token, ttl });
        }
    }
}

impl State {
    /// Runs a request. If the requester does not get the lock, hands it over to `first`.
    pub fn serve(
        &mut self,
        rules: &Rules,
        endpoint: usize,
        request: Request,
        first: Option<usize>,
    ) -> Answer {
        let now = self.now;
        let here = &mut self.columns[endpoint].endpoint;
        let Request { op, owner, .. } = request;
        let may_give = here.lock.is_none() && here.grace.is_none();
        let frees = op == Op::Release && here.frees(owner);
        let answer =
            if op.asks() && first.is_some() { Answer::Held } else { here.execute(rules, now, request) };
        if op == Op::Release {
            here.leave(owner);
        }
        if frees {
            here.grant_claim();
        }
        if let Some(first) = first {
            self.give(rules, endpoint, first);
        }
        let place = &mut self.columns[endpoint].endpoint.queue[usize::from(owner.client)];
        match answer {
            Answer::Held if matches!(op, Op::Wait | Op::WaitAgain) => {
                *place = Some(Waiter { request, left: rules.waiter_ttl });
                Answer::Waiting
            }
            // Otherwise the endpoint does not look at the queue, where another attempt of the client may wait.
            Answer::Granted(_) if op.asks() && may_give => {
                *place = None;
                answer
            }
            _ => answer,
        }
    }

    /// Runs a request with every other waiter ahead of its client.
    pub(crate) fn serve_last(&mut self, rules: &Rules, endpoint: usize, request: Request) -> Answer {
        let first = self.columns[endpoint].endpoint.firsts(rules, request).last().flatten();
        self.serve(rules, endpoint, request, first)
    }

    /// Hands the lock over to a waiter, and notifies it.
    fn give(&mut self, rules: &Rules, endpoint: usize, first: usize) {
        let here = &mut self.columns[endpoint].endpoint;
        let Some(Waiter { request, .. }) = here.queue[first].take() else { return };
        let token = here.draw(rules, self.now, request.token);
        here.stripe = token;
        here.lock = Some(Lock { owner: request.owner, token, left: request.ttl - rules.given_less });
        self.tell(rules, endpoint, request, token);
        if rules.broken(ModelMutation::TwoGiven)
            && let Some(second) = self.columns[endpoint].endpoint.queue.into_iter().flatten().next()
        {
            self.tell(rules, endpoint, second.request, token);
        }
    }

    /// Sends the notification of a hand-over. It matters only to an attempt that is still waiting.
    fn tell(&mut self, rules: &Rules, endpoint: usize, request: Request, token: u8) {
        let client = usize::from(request.owner.client);
        if self.clients[client].phase == Phase::Voting && self.owner(rules, client) == request.owner {
            let ask = usize::from(request.op == Op::WaitAgain);
            self.columns[endpoint].wires[client].notifications[ask] = Some(token);
        }
    }

    /// Handles the notification of a hand-over, which is a yes to the request that waited.
    pub fn hear(&mut self, rules: &Rules, client: usize, endpoint: usize, ask: usize) -> Option<()> {
        let newest = self.newest(client);
        let wire = &mut self.columns[endpoint].wires[client];
        let token = wire.notifications[ask].take()?;
        let round = if rules.broken(ModelMutation::HandOverForNewest) { newest } else { PLACES[ask] };
        wire.abandon(round);
        wire.slots[round] = Slot::Counted(Answer::Granted(token));
        wire.forget_older(round);
        wire.told[ask] = rules.given_less > 0;
        self.count_vote(rules, client, Won::Told);
        Some(())
    }

    /// Whether an attempt may ask a second time.
    #[must_use]
    pub fn may_ask_again(&self, rules: &Rules, client: usize) -> bool {
        let asks = usize::from(rules.asks[client]) == ASKS && self.newest(client) == VOTE;
        asks && self.clients[client].phase == Phase::Voting
    }

    /// Lets a waiting attempt ask again, as the same owner.
    pub fn ask_again(&mut self, rules: &Rules, client: usize, proposal: u8) {
        let Some(Round { ttl, .. }) = self.clients[client].rounds[VOTE] else { return };
        let left = rules.validity(ttl);
        self.clients[client].rounds[AGAIN] = Some(Round { purpose: Purpose::Vote, ttl, left });
        let owner = self.owner(rules, client);
        for column in &mut self.columns {
            column.wires[client].slots[AGAIN] =
                Slot::Sent(Request { op: Op::WaitAgain, owner, token: proposal, ttl });
        }
    }

    /// The round of the latest request.
    fn newest(&self, client: usize) -> usize {
        if self.clients[client].rounds[AGAIN].is_some() { AGAIN } else { VOTE }
    }

    /// How many endpoints said yes, and how many neither said yes nor queued the latest request.
    #[must_use]
    pub fn votes(&self, client: usize) -> (usize, usize) {
        let newest = self.newest(client);
        self.columns.iter().fold((0, 0), |(yes, no), column| match column.wires[client].vote() {
            Some((_, Answer::Granted(_))) => (yes + 1, no),
            Some((round, answer)) if round == newest && answer != Answer::Waiting => (yes, no + 1),
            _ => (yes, no),
        })
    }

    /// How long the votes for an attempt are valid. Each counts from its own request, and a hand-over lasts
    /// for less time than a direct grant.
    pub(crate) fn worth(&self, rules: &Rules, client: usize, what: Won) -> u8 {
        let asked = self.clients[client].rounds;
        if what == Won::Told && rules.broken(ModelMutation::HandOverFromNotification) {
            return asked[VOTE].map_or(0, |round| rules.validity(round.ttl));
        }
        let wires = self.columns.iter().map(|column| &column.wires[client]);
        let yes = wires.filter_map(|wire| match wire.vote() {
            Some((round, Answer::Granted(_))) => {
                let told = PLACES.iter().position(|&place| place == round).is_some_and(|ask| wire.told[ask]);
                let less =
                    if told && !rules.broken(ModelMutation::GivenInFull) { rules.given_less } else { 0 };
                asked[round].map(|round| round.left.saturating_sub(less))
            }
            _ => None,
        });
        yes.min().unwrap_or(0)
    }

    /// Whether it is too late for the attempt to succeed. A waiting attempt may ask again, as often as the
    /// configuration allows.
    #[must_use]
    pub fn has_waited_in_vain(&self, rules: &Rules, client: usize) -> bool {
        let this = &self.clients[client];
        match this.phase {
            Phase::Voting if self.may_ask_again(rules, client) => false,
            Phase::Voting | Phase::Advancing => {
                this.rounds[self.newest(client)].is_some_and(|round| round.left == 0)
            }
            Phase::Idle | Phase::Held => false,
        }
    }
}
