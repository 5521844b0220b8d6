//! The clients' rounds: which processes vote, which votes count together, and what a majority leads to.

use super::state::{
    Entries, Grant, Lock, Owner, Phase, Process, Round, SuccessionState, Vote, Waiter, bit, number,
};
use super::{Focus, Succession, SuccessionStep};
use crate::rules::ModelMutation;

const X: usize = Owner::X as usize;

impl Succession {
    pub(super) fn vote_steps(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        for (process, this) in state.running() {
            for client in [Owner::X, Owner::Y] {
                if !self.asks(state, client) || !self.serves(this, client) {
                    continue;
                }
                let is_drawing = self.focus == Focus::Tokens && client == Owner::X;
                for begins in [true, false] {
                    steps.push(SuccessionStep::Vote { client, process, begins, is_high: false });
                    steps.extend(is_drawing.then_some(SuccessionStep::Vote {
                        client,
                        process,
                        begins,
                        is_high: true,
                    }));
                }
                if self.focus == Focus::HandOvers && state.waiter.is_none() && !is_holder(state, client) {
                    steps.push(SuccessionStep::Enqueue { client, process });
                }
            }
            if state.phase == Phase::Raising {
                steps.push(SuccessionStep::Raise { process });
            }
            if state.phase == Phase::Granted && matches!(self.focus, Focus::Tokens | Focus::Releases) {
                steps.push(SuccessionStep::Release { owner: Owner::X, process });
            }
            // A copy may outlast its original. Only sealed locks are released, so that Y draws a limited number of tokens.
            if self.focus == Focus::Tokens
                && this.lock.is_some_and(|lock| lock.owner == Owner::Y && lock.is_sealed)
            {
                steps.push(SuccessionStep::Release { owner: Owner::Y, process });
            }
            let contenders = self.contenders.iter().filter(|&&owner| this.has_lock_of(owner));
            steps.extend(contenders.map(|&owner| SuccessionStep::Release { owner, process }));
        }
        if state.waiter.is_some() {
            steps.extend([true, false].map(|begins| SuccessionStep::HandOver { begins }));
        }
    }

    fn asks(&self, state: &SuccessionState, client: Owner) -> bool {
        match (client, state.phase) {
            (Owner::X, Phase::Raising) => false,
            // A renewal in the tick of the previous round would gain nothing.
            (Owner::X, Phase::Granted) => (1..self.ttl).contains(&state.lease),
            (Owner::X, _) => true,
            (_, phase) if self.is_cut_off && phase != Phase::Granted => false,
            _ => {
                let misses_one = self.has_rivals()
                    && !self.old_clients.contains(&client)
                    && state.running().any(|(_, this)| this.has_old_library);
                (state.silent.is_none() || self.breaks(ModelMutation::RivalBesideSilence))
                    && (!misses_one || self.breaks(ModelMutation::RivalBesideOldLibrary))
            }
        }
    }

    fn serves(&self, this: &Process, client: Owner) -> bool {
        // An unmarked vote may count with that of a departed process, so no page may rely on its absence.
        let suits = if self.old_clients.contains(&client) {
            this.served == 0
        } else {
            !this.has_old_library && this.is_confirmed
        };
        suits && this.quarantine() == 0
    }

    /// The client acquires or renews at a process. If it `begins` a round, the replies of its previous one are lost.
    pub(super) fn vote(
        &self,
        state: &mut SuccessionState,
        client: Owner,
        process: usize,
        begins: bool,
        is_high: bool,
    ) -> Option<()> {
        let is_renewal = is_holder(state, client);
        let this = &mut state.processes[process];
        let is_other = |lock: Option<Lock>| lock.is_some_and(|lock| lock.owner != client);
        let is_unchecked =
            is_renewal && this.lock.is_some() && self.breaks(ModelMutation::RenewalIgnoresCopy);
        if is_other(this.lock) || is_other(this.grace) && !is_unchecked {
            return None;
        }
        match &mut this.lock {
            Some(lock) if is_renewal || !lock.is_sealed || self.breaks(ModelMutation::SealedLockAcquired) => {
                lock.left = self.ttl;
            }
            Some(_) => return None,
            None => self.take(this, client, is_high),
        }
        let entries = self.entries_seen(this, client);
        self.count(state, client, process, entries, begins)
    }

    /// Sets a lock that is free. A high token stands for a proposal that is ahead of the counter.
    fn take(&self, this: &mut Process, owner: Owner, is_high: bool) {
        if self.focus == Focus::Tokens {
            this.counter += 1 + u8::from(is_high);
        }
        let (token, is_key) = (this.counter, this.has_old_library);
        this.lock = Some(Lock { owner, left: self.ttl, token, is_sealed: false, is_key });
    }

    pub(super) fn enqueue(state: &mut SuccessionState, client: Owner, process: usize) {
        state.waiter =
            Some(Waiter { client, process: number(process), entries: state.processes[process].entries });
    }

    /// A process gives its lock to the waiter. The notification says under which entries it did so.
    pub(super) fn hand_over(&self, state: &mut SuccessionState, begins: bool) -> Option<()> {
        let Waiter { client, process, entries } = state.waiter.take()?;
        let asks = self.asks(state, client) && !is_holder(state, client);
        let this = &mut state.processes[usize::from(process)];
        let is_graced = this.grace.is_some() && !self.breaks(ModelMutation::HandOverIgnoresCopy);
        if !(asks && self.serves(this, client)) || this.lock.is_some() || is_graced {
            return None;
        }
        self.take(this, client, false);
        let entries = if self.breaks(ModelMutation::HandOverOfOldRoster) { entries } else { this.entries };
        self.count(state, client, process.into(), entries, begins)
    }

    /// Adds the vote of a process that now has the client's lock.
    fn count(
        &self,
        state: &mut SuccessionState,
        client: Owner,
        process: usize,
        entries: Entries,
        begins: bool,
    ) -> Option<()> {
        if begins {
            // A second round in one tick only leaves more locks. With tokens, it is a waiter that asks again.
            let asks_again = self.focus == Focus::Tokens && client == Owner::Y;
            if state.rounds[client as usize].left == self.ttl && !asks_again {
                return None;
            }
            let disputed = self.disputed(state, client);
            state.rounds[client as usize] = Round { left: self.ttl, disputed, ..Round::default() };
        }
        let this = &mut state.processes[process];
        this.voted = if self.tracks_votes() { self.ttl } else { 0 };
        if self.old_clients.contains(&client) && !self.breaks(ModelMutation::PagesAfterUnmarked) {
            this.unmarked = self.ttl;
        }
        if client == Owner::X && state.phase != Phase::Granted && self.focus == Focus::Jobs {
            (this.has_start, state.phase) = (true, Phase::Storing);
        }
        let is_second = client == Owner::Y;
        let vote = Vote {
            member: this.member,
            entries,
            token: this.lock?.token,
            warns: is_second && (this.has_start || this.has_doubt || this.is_excused),
            has_departed: false,
            is_new: is_second && process >= self.members,
            is_early: is_second && process >= self.members && this.spared > 0,
        };
        let pairs = state.rounds[client as usize].votes.iter().flatten().all(|earlier| {
            self.pair(earlier, &vote)
                || self.updated(state, client, earlier).is_some_and(|earlier| self.pair(&earlier, &vote))
        });
        let round = &mut state.rounds[client as usize];
        if round.left == 0 || round.disputed & bit(process) != 0 || !pairs {
            return None;
        }
        let cast = round.votes.iter().flatten().count() + 1;
        round.votes[cast - 1] = Some(vote);
        round.votes[..cast].sort_unstable_by_key(|vote| vote.map(|vote| vote.member));
        if cast == self.majority() {
            if is_second { self.grant_second(state) } else { Self::grant_first(state) }
        }
        Some(())
    }

    /// A new client judges an earlier vote by the voter's latest entries, if the voter has kept its own.
    fn updated(&self, state: &SuccessionState, client: Owner, vote: &Vote) -> Option<Vote> {
        let own = vote.entries[usize::from(vote.member)];
        let voter = state.processes.get(usize::from(own.process))?;
        let is_same = voter.runs && voter.is_confirmed && voter.own() == own;
        (is_same && !self.old_clients.contains(&client)).then_some(Vote { entries: voter.entries, ..*vote })
    }

    fn pair(&self, one: &Vote, other: &Vote) -> bool {
        let has = |this: &Vote, voter: &Vote| {
            let member = usize::from(voter.member);
            this.entries[member] == voter.entries[member]
        };
        // Neither direction is checked for a voter that is gone, because a client keeps only each endpoint's latest reply.
        let agree = one.has_departed || has(one, other) && has(other, one);
        one.member != other.member && (agree || self.breaks(ModelMutation::AnyVotesPair))
    }

    /// The processes that a client does not count, because a member disputes or has barred them. That member may have voted
    /// beside a rival. X may be cut off with an old process, and then counts that one in any case.
    fn disputed(&self, state: &SuccessionState, client: Owner) -> u8 {
        if !self.has_rivals() || self.is_cut_off && client == Owner::X {
            return 0;
        }
        let heard =
            state.running().filter(|(_, other)| client == Owner::X || state.silent != Some(other.member));
        let is_disputed = |this: &Process| {
            let shows = |other: &Process| {
                if self.old_clients.contains(&client) {
                    return other.peers()[this.member()] == this.peers()[this.member()];
                }
                let is_barred =
                    other.gone & bit(this.own().process) != 0 && !self.breaks(ModelMutation::BarredProposed);
                other.has_old_library || !is_barred && !self.is_disputed_by(this, other)
            };
            let (answering, showing) = heard.clone().fold((0, 0), |(answering, showing), (_, other)| {
                (answering | bit(other.member), showing | if shows(other) { bit(other.member) } else { 0 })
            });
            answering != showing
        };
        let checked = state
            .running()
            .filter(|(process, _)| client == Owner::Y || state.has_applicant || *process >= self.members);
        checked.filter(|(_, this)| is_disputed(this)).map(|(process, _)| bit(process)).sum()
    }

    /// X has a majority. It holds the lease once every voter has stored the largest of their tokens.
    fn grant_first(state: &mut SuccessionState) {
        let round = state.rounds[X];
        let tokens = round.votes.iter().flatten().map(|vote| vote.token);
        state.token = tokens.clone().max().unwrap_or_default();
        if tokens.min() == Some(state.token) {
            (state.phase, state.lease) = (Phase::Granted, round.left);
            state.rounds[X] = Round::default();
        } else {
            state.phase = Phase::Raising;
        }
    }

    /// Y has a majority. The model assumes that it can raise its token, which only adds grants.
    fn grant_second(&self, state: &mut SuccessionState) {
        let votes = state.rounds[Owner::Y as usize].votes.into_iter().flatten();
        let any = |test: &dyn Fn(Vote) -> bool| votes.clone().any(test);
        let follows = state.phase == Phase::Granted;
        let grant = Grant {
            overlaps: state.lease > 0,
            has_stale_token: follows && self.focus == Focus::Tokens && !any(&|vote| vote.token > state.token),
            repeats_job: follows && self.focus == Focus::Jobs && !any(&|vote| vote.warns),
            has_new_process: any(&|vote| vote.is_new),
            is_early: any(&|vote| vote.is_early),
        };
        *state = SuccessionState { grant: Some(grant), ..SuccessionState::default() };
    }

    /// X stores its token at any process of a member that has voted with a smaller one. It checks no roster.
    pub(super) fn raise(&self, state: &mut SuccessionState, process: usize) -> Option<()> {
        let (this, token) = (&mut state.processes[process], state.token);
        let serves = self.serves(this, Owner::X);
        let vote = state.rounds[X].votes.iter_mut().flatten().find(|vote| vote.member == this.member)?;
        let lock = this.lock.as_mut().filter(|lock| lock.owner == Owner::X && lock.token <= token)?;
        if !serves || vote.token == token || lock.is_sealed && !self.breaks(ModelMutation::SealedLockRaised) {
            return None;
        }
        (lock.token, vote.token, this.counter) = (token, token, this.counter.max(token));
        Self::grant_first(state);
        Some(())
    }

    /// A release runs at one process. X's lease ends with its first release, and Y's round with each.
    pub(super) fn release(state: &mut SuccessionState, owner: Owner, process: usize) -> Option<()> {
        let this = &mut state.processes[process];
        if owner == Owner::X {
            // Each release is sent once, so a copy that arrives after it would stay.
            if this.has_seen_release || !(this.is_behind || this.has_lock_of(owner)) {
                return None;
            }
            (this.has_seen_release, state.lease, state.rounds[X]) = (true, 0, Round::default());
        }
        if owner == Owner::Y {
            state.rounds[Owner::Y as usize] = Round::default();
        }
        for slot in [&mut this.lock, &mut this.grace] {
            *slot = slot.filter(|lock| lock.owner != owner);
        }
        Some(())
    }

    /// Whether the vote of a process that was spared its wait would complete a renewal.
    pub(super) fn can_renew_early(&self, state: &SuccessionState) -> bool {
        let renews = |(process, this): (usize, &Process)| {
            let mut next = *state;
            let votes = process >= self.members && this.spared > 0 && self.serves(this, Owner::X);
            votes
                && self.vote(&mut next, Owner::X, process, false, false).is_some()
                && next.lease > state.lease
        };
        is_holder(state, Owner::X) && self.asks(state, Owner::X) && state.running().any(renews)
    }
}

fn is_holder(state: &SuccessionState, client: Owner) -> bool {
    client == Owner::X && state.phase == Phase::Granted
}
