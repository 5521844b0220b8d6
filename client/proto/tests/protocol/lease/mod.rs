//! Tests a held lease, case by case. `lease_histories` tests random histories.

mod ending;
mod locks;
mod renewal;
mod schedule;

use leasehold_proto::validity::notice_at;
use leasehold_proto::{
    Action, FencingToken, Grant, HeldLease, LeaseEvent, LeaseParams, Moment, Quorum, Reply, Round,
};

use crate::support::{Asked, T0, asked, id, terms, three};

const TTL_MS: u32 = 10_000;
const REPLY_TIMEOUT_MS: u32 = 500;
const TOKEN: u64 = 77;
const EXTEND: Action = Action::Extend { ttl_ms: TTL_MS, fence: FencingToken::new(TOKEN) };
const RESTORE: Action = Action::Restore { ttl_ms: TTL_MS, fence: FencingToken::new(TOKEN) };

/// All endpoints have voted, so the first thing to be due is a renewal.
fn all_voted() -> LeaseParams {
    let terms = terms(three(), TOKEN, TTL_MS);
    LeaseParams { grant: Grant { voters: three().all(), ..terms.grant }, ..terms }
}

/// A lease held on endpoints 0 and 1, with all of its outputs.
struct Played {
    machine: HeldLease,
    asked: Vec<Asked>,
    events: Vec<LeaseEvent>,
    warnings: u32,
    now: Moment,
}

impl Played {
    fn start() -> Self {
        Self::start_of(three())
    }

    fn start_of(quorum: Quorum) -> Self {
        Self::of(terms(quorum, TOKEN, TTL_MS))
    }

    /// A lease whose holder wants to clean up if an operator ends it.
    fn cleaning_up() -> Self {
        Self::of(LeaseParams { outlives_revocation: true, ..terms(three(), TOKEN, TTL_MS) })
    }

    fn of(params: LeaseParams) -> Self {
        let mut played = Self {
            machine: HeldLease::new(params),
            asked: Vec::new(),
            events: Vec::new(),
            warnings: 0,
            now: T0.plus_ms(1),
        };
        played.listen();
        played
    }

    /// Records the outputs. Admits a renewal as soon as it is due.
    fn listen(&mut self) {
        while let Some(event) = self.machine.poll_event() {
            match event {
                LeaseEvent::RenewalDue => self.machine.start_renewal(self.now, TTL_MS, 0),
                LeaseEvent::ExpiringSoon => self.warnings += 1,
                event => self.events.push(event),
            }
        }
        self.asked.extend(asked(|| self.machine.poll_request()));
    }

    fn wants(&self, request: &Asked) -> bool {
        self.machine.wants(request.round, request.action)
    }

    /// Advances time to the lease's next timeout, and handles it.
    fn wake(&mut self) -> Moment {
        self.now = self.now.max(self.machine.poll_timeout().unwrap());
        self.machine.handle_timeout(self.now);
        self.listen();
        self.now
    }

    /// Advances to the next renewal round. Returns when it began.
    fn renewal(&mut self) -> Moment {
        let asked = self.count(EXTEND);
        while self.count(EXTEND) == asked {
            self.wake();
        }
        let round = self.round();
        assert!(
            self.asked
                .iter()
                .filter(|request| request.round == round)
                .all(|request| request.action == EXTEND)
        );
        self.now
    }

    fn round(&self) -> Round {
        self.asked.last().unwrap().round
    }

    fn answer(&mut self, index: usize, reply: &Reply) {
        self.answer_to(self.round(), index, reply);
    }

    fn answer_to(&mut self, round: Round, index: usize, reply: &Reply) {
        self.machine.handle_reply(self.now, id(index), round, reply);
        self.listen();
    }

    fn release(&mut self) {
        self.machine.handle_release(self.now);
        self.listen();
    }

    fn count(&self, action: Action) -> usize {
        self.asked.iter().filter(|request| request.action == action).count()
    }

    fn notice(&self) -> Moment {
        notice_at(self.machine.deadline(), TTL_MS)
    }
}
