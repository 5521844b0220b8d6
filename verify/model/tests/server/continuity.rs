//! Votes after a loss of data: the model's endpoint and the server vote, or refuse to, at the same steps.

use std::collections::{HashSet, VecDeque};

use leasehold_model::continuity::{Continuity, ContinuityState, ContinuityStep};
use leasehold_model::rules::ModelMutation;
use leasehold_proto::server::store::{Data, Role, Store};
use leasehold_proto::validity::TTL_MS_MAX;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, JoinRequest, Member, Operation, OwnerId, Reply, SetId, SetRecord};
use stateright::Model;

use super::{BEGIN_US, name, space};

/// Locks and quarantines last for more than one of the model's ticks, and less than two.
const TICK_US: u64 = 20_000_000;
const TTL: u8 = 2;
/// The longest histories, in steps.
const DEPTH: usize = 12;

/// The same endpoint twice, and the copies of its data.
#[derive(Clone)]
struct Pair {
    model: ContinuityState,
    server: Store,
    other: Data,
    copy: Option<Store>,
    time_us: u64,
    incarnation: u64,
    /// The endpoint's set, once a client has created it.
    record: Option<SetRecord>,
    owners: u128,
}

impl Pair {
    fn new() -> Self {
        Self {
            model: ContinuityState::default(),
            server: Store::new(0),
            other: Data::default(),
            copy: None,
            time_us: BEGIN_US,
            incarnation: 0,
            record: None,
            owners: 0,
        }
    }

    /// Performs a step of the model on the server. Returns whether the server voted.
    fn handle(&mut self, step: ContinuityStep) -> bool {
        self.incarnation += 1;
        match step {
            ContinuityStep::Vote => return self.vote(),
            ContinuityStep::Tick => self.time_us += TICK_US,
            ContinuityStep::Copy => self.copy = Some(self.server.clone()),
            // Both clear the memory of the library.
            ContinuityStep::Restart | ContinuityStep::LoadLibrary => self.server.restart(self.incarnation),
            ContinuityStep::RestartFromCopy => {
                let copy = self.copy.as_ref().expect("the model has a copy");
                self.server.restart_from(copy, self.incarnation);
            }
            ContinuityStep::RestartEmpty => {
                self.server.restart_empty(self.incarnation);
                self.other = Data::default();
            }
            ContinuityStep::Flush => self.server.flush(),
            ContinuityStep::FailBackUnseen => {
                self.server.change_history();
                self.server.flush();
            }
            ContinuityStep::FailBack => {
                self.server.set_role(Role::Replica);
                self.server.set_role(Role::Master);
            }
            ContinuityStep::SwapDatabases => self.server.swap_data(&mut self.other),
            ContinuityStep::RestoreRecord => {
                let copy = self.copy.as_ref().expect("the model has a copy");
                let key = space().member_key();
                match copy.get(&key, self.time_us) {
                    Some((record, _)) => self.server.set(&key, record.clone(), None, self.time_us),
                    None => drop(self.server.del(&key, self.time_us)),
                }
            }
            ContinuityStep::Upgrade
            | ContinuityStep::Downgrade
            | ContinuityStep::Evict
            | ContinuityStep::ArriveLate
            | ContinuityStep::DeclareNew => {
                unreachable!("{step:?} is left out")
            }
        }
        false
    }

    /// A new owner asks for the lock, after its client has done what a client does about the set.
    fn vote(&mut self) -> bool {
        let time_us = self.time_us;
        let mut join = |request| self.server.join(&space(), &request, time_us).expect("a master");
        let mut found = join(JoinRequest::Look);
        match &self.record {
            _ if found.voter.is_some() => {}
            Some(record) => {
                let (id, record) = (record.members[0].id, record.clone());
                found = join(JoinRequest::Return { now: found.id, id, record, wait_ms: Some(0) });
            }
            None => {
                let id = found.id;
                let members = vec![Member { id, address: "server:6379".into() }];
                let set = SetId::new(1);
                let record = SetRecord::first(set, TTL_MS_MAX, members);
                let left_ms = found.quarantine.map_or(0, |quarantine| quarantine.left_ms);
                join(JoinRequest::Accept { id, record: record.clone() });
                let quarantine_ms = u32::try_from(left_ms).expect("a quarantine is short");
                found = join(JoinRequest::Start { set, quarantine_ms });
                self.record = Some(record);
            }
        }
        self.owners += 1;
        let action = Action::Acquire { ttl_ms: TTL_MS_MAX, proposal: time_us };
        let operation = Operation { name: name(), owner: OwnerId::new(self.owners), action };
        let voter = found.voter.expect("a member");
        let reply = self.server.run(&space(), &voter, &[operation], time_us);
        let Ok(BatchReply::Done { replies, .. }) = reply else { panic!("it votes as {voter}: {reply:?}") };
        matches!(replies[..], [Reply::Granted { .. }])
    }
}

/// The shortest history after which only one of the two votes.
fn difference(mutation: Option<ModelMutation>) -> Option<Vec<ContinuityStep>> {
    let model = Continuity { mutation, ttl: TTL, faults: 2 };
    let mut known = HashSet::new();
    let mut reached = VecDeque::from([(Pair::new(), Vec::new())]);
    while let Some((pair, history)) = reached.pop_front() {
        let mut steps = Vec::new();
        model.actions(&pair.model, &mut steps);
        for step in steps {
            // The in-memory server has one library, and so no lock keys. A declaration is trusted for longer than in the model.
            if matches!(
                step,
                ContinuityStep::Upgrade
                    | ContinuityStep::Downgrade
                    | ContinuityStep::Evict
                    | ContinuityStep::ArriveLate
                    | ContinuityStep::DeclareNew
            ) {
                continue;
            }
            let Some(state) = model.next_state(&pair.model, step) else { continue };
            let mut next = pair.clone();
            let votes = next.handle(step);
            let mut history: Vec<ContinuityStep> = history.clone();
            history.push(step);
            if votes != (step == ContinuityStep::Vote && state.lock > pair.model.lock) {
                return Some(history);
            }
            next.model = state;
            if history.len() < DEPTH && known.insert(state) {
                reached.push_back((next, history));
            }
        }
    }
    assert!(known.len() > 1_000, "only {} states", known.len());
    None
}

#[test]
fn the_model_and_the_server_vote_at_the_same_steps() {
    assert_eq!(difference(None), None);
}

#[test]
fn the_server_has_the_models_rules_about_lost_data() {
    for mutation in [
        ModelMutation::NoQuarantine,
        ModelMutation::RecordAlone,
        ModelMutation::WitnessKept,
        ModelMutation::HistoryIgnored,
        ModelMutation::PromotionUnnoticed,
    ] {
        assert!(difference(Some(mutation)).is_some(), "the server may not know: {}", mutation.text());
    }
}
