//! Requests: the model's endpoint and the server give the same replies, and keep the same locks, tokens and
//! waiters.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use leasehold_model::rules::{ModelMutation, Rules, Tokens};
use leasehold_model::state::{Answer, Endpoint, Lock, Op, Owner, Request, State, Waiter};
use leasehold_proto::server::store::Store;
use leasehold_proto::validity::provisional_ttl_ms;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::Notification;
use leasehold_proto::{
    Action, ClientId, FencingToken, JoinReply, JoinRequest, Member, Operation, OwnerId, Reply, SetId,
    SetRecord,
};

use super::{BEGIN_US, name, space};

/// Waiters began to wait at this time, in the order of their clients.
const TICKET_US: u64 = BEGIN_US - 1_000;
const SET: SetId = SetId::new(1);

/// The owners in all histories: two attempts of one client, and one of another.
const OWNERS: [Owner; 3] =
    [Owner { client: 0, attempt: 1 }, Owner { client: 0, attempt: 2 }, Owner { client: 1, attempt: 1 }];

/// A part of what an endpoint does, with the parameters that keep its states few.
#[derive(Clone, Copy)]
struct Part {
    rules: Rules,
    /// The length of the model's tick.
    tick_ms: u64,
    /// The TTLs of requests. Only requests with the last one wait.
    ttls: &'static [u8],
    operations: &'static [Op],
    /// Whether there are quarantines.
    quarantines: bool,
    /// The largest token in requests. States with more tokens than that are not explored further.
    token_max: u8,
}

const LOCKS: &[Op] = &[Op::Acquire, Op::Wait, Op::Extend, Op::Restore, Op::Release];

/// The parts' endpoints are those of the current function library.
const PLAIN: Rules = Rules { claims: true, ..Rules::PLAIN };

/// Locks, grace locks and quarantines.
const VOTES: Part = Part {
    rules: Rules { ttls: &[2], given_less: 1, grace_ttl: 3, quarantine: 3, ..PLAIN },
    tick_ms: 10_000,
    ttls: &[1, 2],
    operations: &[Op::Acquire, Op::Wait, Op::Extend, Op::Restore, Op::Grace, Op::Release],
    quarantines: true,
    token_max: 0,
};

/// Waiters that are still there when the lock expires.
const WAITERS: Part = Part {
    rules: Rules { ttls: &[5], given_less: 2, waiter_ttl: 2, ..PLAIN },
    tick_ms: 3_000,
    ttls: &[1, 5],
    operations: LOCKS,
    quarantines: false,
    token_max: 0,
};

/// Tokens. Time passes so slowly that no proposal is too old.
const TOKENS: Part = Part {
    rules: Rules { ttls: &[2], given_less: 1, tokens: Tokens::Any(2), ..PLAIN },
    tick_ms: 10,
    ttls: &[2],
    operations: &[Op::Acquire, Op::Wait, Op::Extend, Op::Restore, Op::AdvanceToken, Op::Release],
    quarantines: false,
    token_max: 3,
};

/// What happens to an endpoint.
#[derive(Clone, Copy, Debug)]
enum Input {
    Request(Request),
    Tick,
    /// The server's clock is off, so it goes into quarantine.
    Distrust,
    /// The server restarts without its data.
    Forget,
}

impl Part {
    fn inputs(&self) -> Vec<Input> {
        let mut inputs = vec![Input::Tick];
        if self.quarantines {
            inputs.extend([Input::Distrust, Input::Forget]);
        }
        let longest = self.rules.ttls[0];
        for &op in self.operations {
            let ttls = match op {
                Op::Release | Op::AdvanceToken => &[0],
                Op::Grace => &[self.rules.grace_ttl][..],
                Op::Wait => &[longest][..],
                _ => self.ttls,
            };
            let tokens = if matches!(op, Op::Release | Op::Grace) { 0 } else { self.token_max };
            for owner in OWNERS {
                for &ttl in ttls {
                    let request = |token| Input::Request(Request { op, owner, token, ttl });
                    inputs.extend((0..=tokens).map(request));
                }
            }
        }
        inputs
    }

    /// Ends half a tick early, so that the tick after which a key is gone does not depend on rounding.
    fn ms(&self, ticks: u8) -> u32 {
        let ms = u64::from(ticks) * self.tick_ms - self.tick_ms / 2;
        u32::try_from(ms).expect("a few ticks")
    }

    fn ticks(&self, ms: u64) -> u8 {
        u8::try_from(ms.div_ceil(self.tick_ms)).expect("a few ticks")
    }

    fn has_tokens(&self) -> bool {
        self.rules.tokens != Tokens::Off
    }

    /// The model's token for the server's. Its token 0 is the time at the start.
    fn token(&self, token: u64) -> u8 {
        if self.has_tokens() { u8::try_from(token - BEGIN_US).expect("a few tokens") } else { 0 }
    }

    /// The shortest history after which the model and the server differ.
    fn difference(&self) -> Option<String> {
        let inputs = self.inputs();
        let mut known = HashSet::new();
        let mut reached = VecDeque::from([(Pair::new(self), Vec::new())]);
        while let Some((pair, history)) = reached.pop_front() {
            for &input in &inputs {
                let mut next = pair.clone();
                let mut history: Vec<Input> = history.clone();
                history.push(input);
                if let Err(difference) = next.handle(self, input) {
                    return Some(format!("{difference}, after {history:#?}"));
                }
                if next.endpoint().stripe <= self.token_max && known.insert(next.endpoint()) {
                    reached.push_back((next, history));
                }
            }
        }
        assert!(known.len() > 100, "only {} states", known.len());
        None
    }
}

/// The same endpoint twice: the first one of the model, and a server.
#[derive(Clone)]
struct Pair {
    model: State,
    server: Store,
    time_us: u64,
    incarnation: u64,
    record: Arc<SetRecord>,
    voter: Arc<str>,
}

impl Pair {
    fn new(part: &Part) -> Self {
        let mut server = Store::new(0);
        let space = space();
        let mut join = |request| server.join(&space, &request, BEGIN_US).expect("a master");
        let id = join(JoinRequest::DeclareNew).id;
        let longest = part.rules.grace_ttl.max(part.rules.ttls[0]);
        let members = vec![Member { id, address: "server:6379".into() }];
        let record = SetRecord::first(SET, part.ms(longest), members);
        join(JoinRequest::Accept { id, record: record.clone() });
        join(JoinRequest::Start { set: SET, quarantine_ms: 0 });
        if part.has_tokens() {
            server.votes_mut(&space).expect("a member").tokens.counters.insert(name().stripe(), BEGIN_US);
        }
        let record = Arc::new(record);
        let voter = "".into();
        let mut pair =
            Self { model: State::default(), server, time_us: BEGIN_US, incarnation: 0, record, voter };
        pair.admit();
        pair
    }

    fn endpoint(&self) -> Endpoint {
        self.model.columns[0].endpoint
    }

    /// Does what clients do when they connect: give the server back its place if it lost its data, and listen.
    fn admit(&mut self) {
        let mut found = self.join(JoinRequest::Look);
        if found.record.is_none() {
            let id = self.record.members[0].id;
            let record = SetRecord::clone(&self.record);
            found = self.join(JoinRequest::Return { now: found.id, id, record, wait_ms: Some(0) });
        }
        self.voter = found.voter.expect("a member");
        OWNERS.into_iter().for_each(|owner| self.server.listen(client_id(owner.client)));
    }

    fn join(&mut self, request: JoinRequest) -> JoinReply {
        self.server.join(&space(), &request, self.time_us).expect("a master")
    }

    /// Passes an input to both. Returns how they differ, if they do.
    fn handle(&mut self, part: &Part, input: Input) -> Result<(), String> {
        let endpoint = &mut self.model.columns[0].endpoint;
        match input {
            Input::Request(request) => self.run(part, request)?,
            Input::Tick => {
                endpoint.tick(&part.rules);
                self.time_us += part.tick_ms * 1_000;
            }
            Input::Distrust => {
                endpoint.distrust(&part.rules);
                self.join(JoinRequest::Distrust { set: SET });
            }
            Input::Forget => {
                endpoint.forget(&part.rules);
                self.incarnation += 1;
                self.server.restart_empty(self.incarnation);
                self.admit();
            }
        }
        let model = self.endpoint();
        let server = self.read(part);
        if model == server {
            Ok(())
        } else {
            Err(format!("the model has {model:#?}, the server {server:#?}"))
        }
    }

    fn run(&mut self, part: &Part, request: Request) -> Result<(), String> {
        let operation = self.operation(part, request);
        let reply = self.server.run(&space(), &self.voter, &[operation], self.time_us);
        let Ok(BatchReply::Done { mut replies, .. }) = reply else {
            return Err(format!("the server runs nothing: {reply:?}"));
        };
        let reply = replies.remove(0);
        // In the model, any waiter may be the first. On the server, tickets determine that.
        let given: Vec<_> = std::iter::from_fn(|| self.server.poll_notification())
            .map(|(_, notification)| match notification {
                Notification::HandOver(hand_over) => owner(hand_over.owner),
                other => panic!("two waiters are never far: {other:?}"),
            })
            .collect();
        let first = given.first().map(|owner| usize::from(owner.client));
        let waiter = first.and_then(|client| self.endpoint().queue[client]);
        if given.len() > 1 || given.first() != waiter.map(|waiter| waiter.request.owner).as_ref() {
            return Err(format!("the server gives the lock to {given:?}"));
        }
        if !self.endpoint().firsts(&part.rules, request).any(|may_be| may_be == first) {
            return Err(format!("the server gives the lock to waiter {first:?}"));
        }
        let expected = self.model.serve(&part.rules, 0, request, first);
        let answer = match reply {
            // The model's clients do not read replies to a release.
            _ if request.op == Op::Release => expected,
            Reply::Granted { .. } if request.op == Op::Grace => Answer::Granted(0),
            Reply::Granted { fence } => Answer::Granted(part.token(fence.get())),
            Reply::Held { .. } => Answer::Held,
            Reply::Waiting { .. } => Answer::Waiting,
            Reply::Missing => Answer::Missing,
            Reply::Superseded => Answer::Superseded,
            Reply::Quarantined { .. } => Answer::Quarantined,
            other => return Err(format!("the server replies {other:?}")),
        };
        if answer == expected {
            Ok(())
        } else {
            Err(format!("the model replies {expected:?}, the server {answer:?}"))
        }
    }

    fn operation(&self, part: &Part, request: Request) -> Operation {
        let Request { op, owner, token, ttl } = request;
        let ttl_ms = if ttl == 0 { 0 } else { part.ms(ttl) };
        let number = if part.has_tokens() { BEGIN_US + u64::from(token) } else { self.time_us };
        let proposal = number;
        let fence = FencingToken::new(number);
        let action = match op {
            Op::Acquire => Action::Acquire { ttl_ms, proposal },
            Op::Wait | Op::WaitAgain => {
                Action::AcquireOrWait { ttl_ms, proposal, ticket: TICKET_US + u64::from(owner.client) }
            }
            Op::Extend => Action::Extend { ttl_ms, fence },
            Op::Restore => Action::Restore { ttl_ms, fence },
            Op::AdvanceToken => Action::AdvanceToken { fence },
            Op::Grace => Action::Grace { ttl_ms },
            Op::Release => Action::Release,
            Op::Lift => unreachable!("only a mutation sends this"),
        };
        Operation { name: name(), owner: owner_id(owner), action }
    }

    /// The server's data, as the model has it.
    fn read(&self, part: &Part) -> Endpoint {
        let space = space();
        let name = name();
        let shown = self.server.show(&space, std::slice::from_ref(&name), self.time_us).remove(0);
        let lock = shown.lock.map(|lock| Lock {
            owner: owner(lock.owner),
            token: part.token(lock.fence.get()),
            left: part.ticks(lock.left_ms),
        });
        let grace = shown.grace.map(|(holder, left_ms)| Lock {
            owner: owner(holder),
            token: 0,
            left: part.ticks(left_ms),
        });
        let claim = self.server.claim(&space, &name, self.time_us).map(|(holder, token, left_ms)| Lock {
            owner: owner(holder),
            token: part.token(token.get()),
            left: part.ticks(left_ms),
        });
        let queue = self.server.waiters(&space, &name, self.time_us);
        let waiter = |client| {
            let waiter = queue.iter().find(|waiter| waiter.owner.client() == client_id(client))?;
            let ttl = part.rules.ttls[0];
            assert_eq!(waiter.given_ms, provisional_ttl_ms(part.ms(ttl)));
            let request =
                Request { op: Op::Wait, owner: owner(waiter.owner), token: part.token(waiter.proposal), ttl };
            Some(Waiter { request, left: part.ticks((waiter.fresh_until_us - self.time_us) / 1_000) })
        };
        let drawn = self
            .server
            .votes(&space)
            .filter(|_| part.has_tokens())
            .map(|votes| votes.tokens.drawn_from(name.stripe()));
        let quarantine_us = self.server.quarantined_until_us(&space).saturating_sub(self.time_us);
        Endpoint {
            lock,
            grace,
            claim,
            queue: [waiter(0), waiter(1), None],
            stripe: drawn.map_or(0, |token| part.token(token)),
            quarantine: part.ticks(quarantine_us.div_ceil(1_000)),
            skew: 0,
        }
    }
}

fn client_id(client: u8) -> ClientId {
    ClientId::new(client.into())
}

fn owner_id(owner: Owner) -> OwnerId {
    OwnerId::of(client_id(owner.client), owner.attempt.into())
}

fn owner(id: OwnerId) -> Owner {
    OWNERS.into_iter().find(|&owner| owner_id(owner) == id).expect("an owner in this test")
}

#[test]
fn an_endpoint_of_the_model_reacts_as_the_server_does() {
    for part in [VOTES, WAITERS, TOKENS] {
        assert_eq!(part.difference(), None);
    }
}

/// A rule that only the model had would make no difference here.
#[test]
fn each_rule_of_the_models_endpoint_is_one_of_the_server() {
    for (mutation, part) in [
        (ModelMutation::NoQuarantine, VOTES),
        (ModelMutation::QuarantineShorterThanTtl, VOTES),
        (ModelMutation::QuarantineShorterThanGrace, VOTES),
        (ModelMutation::QuarantineWithoutEnd, VOTES),
        (ModelMutation::VotesInQuarantine, VOTES),
        (ModelMutation::ExtendShortens, VOTES),
        (ModelMutation::ExtendDropsGrace, VOTES),
        (ModelMutation::GraceIgnored, VOTES),
        (ModelMutation::ReleaseUnowned, VOTES),
        (ModelMutation::RefreshKeepsExpiry, VOTES),
        (ModelMutation::HandOverInQuarantine, VOTES),
        (ModelMutation::UndoGives, VOTES),
        (ModelMutation::WaiterWithoutEnd, VOTES),
        (ModelMutation::ClaimOverwrites, VOTES),
        (ModelMutation::ClaimWithoutEnd, VOTES),
        (ModelMutation::AdvanceUnowned, TOKENS),
        (ModelMutation::AdvanceByOwnerAlone, TOKENS),
        (ModelMutation::StripeAtHandOut, TOKENS),
    ] {
        let rules = Rules { mutation: Some(mutation), ..part.rules };
        assert!(
            Part { rules, ..part }.difference().is_some(),
            "the server may not know: {}",
            mutation.text()
        );
    }
}
