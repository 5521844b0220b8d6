//! How an endpoint knows that its data is still the data it voted with. The model has one endpoint, and every
//! way to lose data, replace it, or restore older data.
//!
//! The other models assume what this one shows: after a loss of data, there is a quarantine before the next
//! vote.

use stateright::{Model, Property};

use crate::rules::ModelMutation;

/// What the function library writes when it hands over to a newer version.
const NONCE: u8 = u8::MAX;

/// The content of a database, which may get lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Data {
    /// The witness in the record. 0 if there is no record.
    witness: u8,
    /// Ticks until the lock key expires that library 16 has written.
    lock: u8,
    /// Whether the record contains a set. The endpoint may then have voted.
    has_set: bool,
    /// Whether the data says that the endpoint was declared new. Only a mutation writes this.
    declared_new: bool,
}

/// The endpoint, and the votes it has forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ContinuityState {
    /// The witness in the library's memory. 0 after the library was loaded.
    memory: u8,
    /// Whether the record in memory contains a set.
    has_set: bool,
    /// Ticks until the endpoint votes again. Kept in memory.
    quarantine: u8,
    /// Whether the server's count of evicted keys differs from the one in the library's memory.
    has_evicted: bool,
    /// Ticks until the lock in the library's memory expires.
    pub lock: u8,
    /// Whether the server has library 16, on a server without a policy of eviction. It keeps its locks in keys.
    is_old: bool,
    /// Ticks for which the library still honours those keys.
    old_keys: u8,
    /// Whether the replication id is the one with which the record was last compared.
    has_same_history: bool,
    /// Whether the server was promoted since the library last looked.
    is_promoted: bool,
    /// The content of the endpoint's database.
    data: Data,
    /// The server's second database.
    other: Data,
    /// An older copy: on disk, or on a replica.
    copy: Option<Data>,
    /// The number of witnesses drawn so far.
    drawn: u8,
    /// Ticks until the last forgotten vote expires.
    forgotten: u8,
    faults: u8,
    has_voted: bool,
    voted_twice: bool,
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`next_state` says what each does")]
pub enum ContinuityStep {
    Vote,
    Tick,
    Copy,
    Restart,
    /// Also covers a replica with older data that becomes the master: the library is loaded with it.
    RestartFromCopy,
    RestartEmpty,
    Flush,
    SwapDatabases,
    RestoreRecord,
    /// The server evicts a lock key, and keeps the record.
    Evict,
    /// As `FailBack`, but the other server's record is evicted, and only the replication id tells of the promotion.
    FailBackUnseen,
    /// The server is a replica that gets nothing, while another server votes in its place. Then it is promoted.
    FailBack,
    LoadLibrary,
    Upgrade,
    /// Library 16 replaces this one, in the transaction of an upgrade.
    Downgrade,
    ArriveLate,
    DeclareNew,
}

const FAULTS: [ContinuityStep; 14] = [
    ContinuityStep::Restart,
    ContinuityStep::RestartFromCopy,
    ContinuityStep::RestartEmpty,
    ContinuityStep::Flush,
    ContinuityStep::SwapDatabases,
    ContinuityStep::RestoreRecord,
    ContinuityStep::Evict,
    ContinuityStep::FailBackUnseen,
    ContinuityStep::FailBack,
    ContinuityStep::LoadLibrary,
    ContinuityStep::Upgrade,
    ContinuityStep::Downgrade,
    ContinuityStep::ArriveLate,
    ContinuityStep::DeclareNew,
];

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Continuity {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The TTL of locks, which is also the length of a quarantine.
    pub ttl: u8,
    /// The number of faults and upgrades.
    pub faults: u8,
}

/// No vote is given while a forgotten one may still be valid.
pub const EARNED: &str = "no vote while a forgotten one is valid";

impl Continuity {
    fn breaks(&self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn continuous(&self, state: &ContinuityState) -> bool {
        let known = state.memory != 0 || self.breaks(ModelMutation::RecordAlone);
        known
            && state.data.witness != 0
            && (state.memory == state.data.witness || self.breaks(ModelMutation::RecordAlone))
    }

    /// Handles a difference between memory and data: the endpoint may have forgotten votes.
    fn settle(&self, state: &mut ContinuityState) {
        let is_new = state.data.declared_new && !state.data.has_set && !state.has_set;
        if !state.is_old && state.has_same_history && state.data.witness == 0 {
            if !self.breaks(ModelMutation::OldKeysFlushed) {
                state.quarantine = state.quarantine.max(state.old_keys);
            }
        } else if !is_new && !self.breaks(ModelMutation::NoQuarantine) {
            state.quarantine = self.ttl;
        }
        // The record in memory wins.
        state.data.has_set |= state.has_set;
        state.has_set = state.data.has_set;
        if state.memory == 0 || !self.breaks(ModelMutation::WitnessKept) {
            state.drawn += 1;
            state.memory = state.drawn;
        }
        state.data.witness = state.memory;
        state.data.declared_new = false;
    }

    /// Reads what the server reports about itself, as every call does first.
    fn look(&self, state: &mut ContinuityState) {
        if std::mem::take(&mut state.is_promoted) && !self.breaks(ModelMutation::PromotionUnnoticed) {
            Self::load(state);
        }
        if std::mem::take(&mut state.has_evicted) && !self.breaks(ModelMutation::EvictionsUncounted) {
            state.quarantine = state.quarantine.max(if state.is_old { self.ttl } else { state.old_keys });
        }
    }

    /// Runs a batch with one acquire.
    fn vote(&self, state: &mut ContinuityState) {
        self.look(state);
        if !self.continuous(state) {
            self.settle(state);
        }
        state.has_same_history = true;
        let has_key = state.data.lock > 0 && (state.is_old || state.old_keys > 0);
        if state.quarantine == 0 && state.lock == 0 && !has_key {
            *(if state.is_old { &mut state.data.lock } else { &mut state.lock }) = self.ttl;
            state.has_set = true;
            state.data.has_set = true;
            state.has_voted = true;
            state.voted_twice |= state.forgotten > 0 || !state.is_old && state.data.lock > 0;
        }
    }

    /// Replaces the content of the database.
    fn replace(state: &mut ContinuityState, data: Data) {
        if data.lock < state.data.lock {
            state.forgotten = state.forgotten.max(state.data.lock);
        }
        state.data = data;
    }

    /// Loads the library, which clears its memory.
    fn load(state: &mut ContinuityState) {
        state.memory = 0;
        state.has_set = false;
        state.quarantine = 0;
        state.has_evicted = false;
        state.forgotten = state.forgotten.max(std::mem::take(&mut state.lock));
        state.old_keys = 0;
        state.has_same_history = false;
        state.is_promoted = false;
    }

    /// Upgrades the library in one transaction. The old version writes its witness and quarantine to the
    /// data, and the new one reads them.
    fn upgrade(&self, state: &mut ContinuityState) {
        self.look(state);
        if self.continuous(state) {
            state.drawn += 1;
            let witness = if self.breaks(ModelMutation::NonceKept) { NONCE } else { state.drawn };
            state.memory = witness;
            state.data.witness = witness;
            if self.breaks(ModelMutation::QuarantineNotHandedOver) {
                state.quarantine = 0;
            }
            if state.is_old && !self.breaks(ModelMutation::OldKeysIgnored) {
                state.old_keys = self.ttl;
            }
        } else {
            Self::load(state);
        }
        state.is_old = false;
    }

    /// Library 16 rejects the format of the hand-over, and so starts without memory.
    fn downgrade(&self, state: &mut ContinuityState) {
        let earlier = *state;
        Self::load(state);
        if self.breaks(ModelMutation::DowngradeAccepted) {
            (state.memory, state.has_set, state.quarantine) =
                (earlier.memory, earlier.has_set, earlier.quarantine);
        }
        state.is_old = true;
    }

    /// A person declares that the endpoint has never voted. This may be a mistake, which the record then
    /// shows.
    fn declare_new(&self, state: &mut ContinuityState) -> Option<()> {
        if self.breaks(ModelMutation::DeclaredInData) {
            state.data.declared_new = true;
            state.copy = Some(state.data);
        }
        self.look(state);
        if !self.continuous(state) {
            self.settle(state);
        }
        if state.has_voted && !state.has_set {
            // No record contradicts the person, so the declaration must be trusted.
            return None;
        }
        if !state.has_set || self.breaks(ModelMutation::NewDespiteRecord) {
            state.quarantine = 0;
        }
        state.data.declared_new = false;
        Some(())
    }

    fn fault(&self, state: &mut ContinuityState, step: ContinuityStep) -> Option<()> {
        match step {
            ContinuityStep::Restart | ContinuityStep::LoadLibrary => Self::load(state),
            ContinuityStep::RestartFromCopy => {
                Self::replace(state, state.copy?);
                Self::load(state);
            }
            ContinuityStep::RestartEmpty => {
                Self::replace(state, Data::default());
                state.other = Data::default();
                Self::load(state);
            }
            ContinuityStep::Flush => Self::replace(state, Data::default()),
            ContinuityStep::SwapDatabases => {
                let data = state.data;
                let other = state.other;
                Self::replace(state, other);
                state.other = data;
            }
            // If the current record is restored before the next check, it cannot be told from the original.
            ContinuityStep::RestoreRecord if state.copy?.witness != state.memory => {
                state.data.witness = state.copy?.witness;
            }
            ContinuityStep::Evict if state.data.lock > 0 => {
                Self::replace(state, Data { lock: 0, ..state.data });
                state.has_evicted = true;
            }
            ContinuityStep::FailBack if state.has_voted => {
                state.forgotten = self.ttl;
                state.is_promoted = true;
            }
            ContinuityStep::FailBackUnseen if state.has_voted && state.other.witness != state.memory => {
                state.has_same_history &= self.breaks(ModelMutation::HistoryIgnored);
                state.data = Data::default();
                state.forgotten = self.ttl;
            }
            ContinuityStep::Upgrade => self.upgrade(state),
            ContinuityStep::Downgrade if !state.is_old => self.downgrade(state),
            // A duplicated request. Without the key of the hand-over, it does nothing.
            ContinuityStep::ArriveLate if state.memory == 0 && state.data.witness == NONCE => {
                state.memory = NONCE;
            }
            ContinuityStep::DeclareNew => self.declare_new(state)?,
            _ => return None,
        }
        state.faults += 1;
        Some(())
    }

    fn tick(state: &mut ContinuityState) {
        for data in [&mut state.data, &mut state.other].into_iter().chain(&mut state.copy) {
            data.lock = data.lock.saturating_sub(1);
        }
        (state.lock, state.old_keys) = (state.lock.saturating_sub(1), state.old_keys.saturating_sub(1));
        state.quarantine = state.quarantine.saturating_sub(1);
        state.forgotten = state.forgotten.saturating_sub(1);
    }

    /// Whether the endpoint can vote again after the last fault.
    fn progress(&self, state: &ContinuityState) -> bool {
        let mut calm = *state;
        self.vote(&mut calm);
        (0..self.ttl).for_each(|_| Self::tick(&mut calm));
        self.vote(&mut calm);
        calm.lock.max(calm.data.lock) == self.ttl
    }
}

impl Model for Continuity {
    type State = ContinuityState;
    type Action = ContinuityStep;

    fn init_states(&self) -> Vec<ContinuityState> {
        vec![ContinuityState::default(), ContinuityState { is_old: true, ..ContinuityState::default() }]
    }

    fn actions(&self, state: &ContinuityState, steps: &mut Vec<ContinuityStep>) {
        steps.extend([ContinuityStep::Vote, ContinuityStep::Tick, ContinuityStep::Copy]);
        if state.faults < self.faults {
            steps.extend(FAULTS);
        }
    }

    fn next_state(&self, state: &ContinuityState, step: ContinuityStep) -> Option<ContinuityState> {
        let mut next = *state;
        match step {
            ContinuityStep::Vote => self.vote(&mut next),
            ContinuityStep::Tick => Self::tick(&mut next),
            ContinuityStep::Copy => next.copy = Some(next.data),
            fault => self.fault(&mut next, fault)?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EARNED, |_, state: &ContinuityState| !state.voted_twice),
            Property::always(crate::properties::PROGRESS, |model: &Self, state| model.progress(state)),
            Property::sometimes(
                "an endpoint that forgot a vote votes again",
                |model: &Self, state: &ContinuityState| {
                    state.faults == model.faults && state.lock == model.ttl && state.drawn > 1
                },
            ),
        ]
    }
}
