//! The steps of a history, and how they are drawn.

use leasehold_proto::membership::page::{CarriedPage, LAST_CURSOR, Note, NoteKind, Page};
use leasehold_proto::membership::roster::{self, Confirmation, Roster};
use leasehold_proto::{
    Action, FencingToken, JoinReply, JoinRequest, LeaseName, Member, MemberId, Operation, OwnerId, ProcessId,
    SetId, SetRecord, Space,
};
use leasehold_test_servers::Data as Files;
use proptest::prelude::{Just, Strategy, any, prop, prop_oneof};

#[derive(Clone, Debug)]
pub(super) enum Step {
    Run {
        operations: Vec<Operation>,
        /// With a different voter text than the endpoint's.
        astray: bool,
    },
    Join(Join),
    Pass {
        ms: u32,
    },
    Flush,
    /// Evicts every key.
    Evict,
    Revoke {
        owner: OwnerId,
    },
    /// An operator's command copies a job's last start, which is to last this long. Zero only reads it.
    Carry {
        name: LeaseName,
        left_ms: u64,
    },
    /// Replaces the data with another data set, which returns with the next swap.
    Swap,
    Restart {
        files: Files,
    },
    /// The server becomes a replica of a missing master, runs these operations, and becomes a master again.
    Demote {
        operations: Vec<Operation>,
    },
    Write {
        key: String,
        text: String,
        ttl_ms: Option<u64>,
    },
    WriteOtherType {
        key: String,
    },
    Delete {
        key: String,
    },
}

/// A request to join, without the ids that each of the two has drawn.
#[derive(Clone, Debug)]
pub(super) enum Join {
    Look,
    Accept {
        record: Record,
        late: bool,
    },
    Return {
        record: Record,
        wait_ms: Option<u64>,
        late: bool,
    },
    Start {
        set: u64,
        quarantine_ms: u32,
    },
    Abandon {
        set: u64,
    },
    Distrust {
        set: u64,
    },
    Locate {
        member: u64,
        process: u64,
    },
    Replace {
        member: u64,
        generation: u32,
        host: u64,
    },
    TakeTurn,
    ReadPage {
        cursor: u32,
    },
    /// A page from the other member of the endpoint's last roster.
    WritePage {
        cursor: u32,
        wait_ms: u64,
        page: Page,
    },
    Loaded,
    Leave {
        late: bool,
    },
    /// `since` has the epochs in which the endpoint's own process and the other member's entered.
    Propose {
        epoch: u32,
        since: [u32; 2],
        other: u64,
        late: bool,
    },
    Confirm {
        epoch: u32,
        wait_ms: Option<u64>,
        rest_ms: u64,
        heard: u16,
        late: bool,
    },
    DeclareNew,
    Recall,
    Withdraw,
    Forget,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) set: u64,
    pub(super) from: Option<u64>,
    pub(super) ttl_ms: u32,
    pub(super) failovers: bool,
}

impl Record {
    fn whole(self) -> SetRecord {
        let member = |id| Member { id: MemberId::new(id), address: format!("10.0.0.{id}:6379").into() };
        let from = self.from.map(SetId::new).into_iter().collect();
        let first = SetRecord::first(SetId::new(self.set), self.ttl_ms, vec![member(1), member(2)]);
        SetRecord { from, failovers: self.failovers, ..first }
    }
}

impl Join {
    /// The request for the endpoint whose last reply this was.
    pub(super) fn to(&self, last: &JoinReply) -> JoinRequest {
        let JoinReply { id, process, .. } = *last;
        let now = |late| if late { MemberId::new(9) } else { id };
        let running = |late| if late { ProcessId::new(9) } else { process };
        match *self {
            Self::Look => JoinRequest::Look,
            Self::Accept { record, late } => JoinRequest::Accept { id: now(late), record: record.whole() },
            Self::Return { record, wait_ms, late } => {
                JoinRequest::Return { now: now(late), id: MemberId::new(1), record: record.whole(), wait_ms }
            }
            Self::Start { set, quarantine_ms } => JoinRequest::Start { set: SetId::new(set), quarantine_ms },
            Self::Abandon { set } => JoinRequest::Abandon { set: SetId::new(set) },
            Self::Distrust { set } => JoinRequest::Distrust { set: SetId::new(set) },
            Self::Locate { member, process } => JoinRequest::Locate {
                id: MemberId::new(member),
                process: ProcessId::new(process),
                address: format!("{process}|é.example:1").into(),
            },
            Self::Replace { member, generation, host } => {
                let member = Member { id: MemberId::new(member), address: format!("%{host}:1").into() };
                JoinRequest::Replace { set: SetId::new(1), member, generation }
            }
            Self::TakeTurn => JoinRequest::TakeTurn,
            Self::ReadPage { cursor } => JoinRequest::ReadPage { cursor },
            Self::WritePage { cursor, wait_ms, ref page } => {
                let entries = last.roster.as_ref().map(|own| own.roster.entries.clone()).unwrap_or_default();
                // Only a process serves pages, and no two members share one.
                let other = entries.last().map(|entry| entry.process).filter(|&one| one != ProcessId::NOBODY);
                JoinRequest::WritePage(Box::new(CarriedPage {
                    source: other.unwrap_or(process),
                    entries,
                    cursor,
                    asked_us: last.server_time_us,
                    wait_ms,
                    barred: vec![ProcessId::new(4)],
                    page: page.clone(),
                }))
            }
            Self::Loaded => JoinRequest::Loaded { process },
            Self::Leave { late } => JoinRequest::Leave { process: running(late) },
            Self::Propose { epoch, since, other, late } => {
                let entries = [running(late), ProcessId::new(other)].into_iter().zip(since);
                JoinRequest::Propose(Roster {
                    epoch,
                    entries: entries.map(|(process, since)| roster::Entry { process, since }).collect(),
                })
            }
            Self::Confirm { epoch, wait_ms, rest_ms, heard, late } => {
                JoinRequest::Confirm(Confirmation { process: running(late), epoch, wait_ms, rest_ms, heard })
            }
            Self::DeclareNew => JoinRequest::DeclareNew,
            Self::Recall => JoinRequest::Recall,
            Self::Withdraw => JoinRequest::Withdraw,
            Self::Forget => JoinRequest::Forget,
        }
    }
}

pub(super) fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

/// A few names, so that operations conflict. Two of them share a token counter.
pub(super) fn names() -> Vec<&'static str> {
    vec!["job", "other", "n2383"]
}

pub(super) fn owners() -> Vec<OwnerId> {
    vec![OwnerId::new(1), OwnerId::new(u128::MAX), OwnerId::new(0xa11ce)]
}

fn action() -> impl Strategy<Value = Action> {
    let ttl_ms = || prop::sample::select(vec![1_000, 5_000, 12_000, 20_001, 30_000, 30_001]);
    let fence = || {
        let last = (1 << 53) - 1;
        prop::sample::select(vec![1, 9, 1_000_000, 1_800_000_000_000_001, last - 1, last])
            .prop_map(FencingToken::new)
    };
    // Some proposals are relative to the server's clock, others absolute.
    let proposal = prop::sample::select(vec![0, u64::MAX, 1_704_067_200_000_000, 4_102_444_800_000_001]);
    // Tickets come from a clock, and Lua represents such numbers exactly.
    let clock = prop::sample::select(vec![1_704_067_200_000_000, 4_102_444_800_000_001u64]);
    let waited_us = prop::sample::select(vec![0, 1_000, 700_000, 90_000_000]);
    prop_oneof![
        6 => (ttl_ms(), proposal).prop_map(|(ttl_ms, proposal)| Action::Acquire { ttl_ms, proposal }),
        5 => (ttl_ms(), clock, waited_us).prop_map(|(ttl_ms, proposal, waited_us)| {
            Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal.saturating_sub(waited_us) }
        }),
        4 => (ttl_ms(), fence()).prop_map(|(ttl_ms, fence)| Action::Extend { ttl_ms, fence }),
        4 => (ttl_ms(), fence()).prop_map(|(ttl_ms, fence)| Action::Restore { ttl_ms, fence }),
        3 => fence().prop_map(|fence| Action::AdvanceToken { fence }),
        3 => ttl_ms().prop_map(|ttl_ms| Action::Grace { ttl_ms }),
        1 => Just(Action::KeepPlace),
        2 => Just(Action::Validate),
        2 => ttl_ms().prop_map(|period_ms| Action::LastStart { period_ms }),
        2 => ttl_ms().prop_map(|period_ms| Action::RecordStart { period_ms }),
        3 => Just(Action::Release),
    ]
}

pub(super) fn operation() -> impl Strategy<Value = Operation> {
    let (name, owner) = (prop::sample::select(names()), prop::sample::select(owners()));
    (name, owner, action()).prop_map(|(name, owner, action)| Operation {
        name: LeaseName::new(name).unwrap(),
        owner,
        action,
    })
}

fn key() -> impl Strategy<Value = String> {
    let mut keys = vec!["lh:member".to_owned(), space().mark_key()];
    for name in names() {
        keys.extend([format!("lh:lock:{name}"), format!("lh:started:{name}")]);
    }
    keys.extend(owners().into_iter().map(|owner| space().revoked_key(owner)));
    keys.extend(owners().into_iter().map(|owner| space().client_key(owner.client())));
    prop::sample::select(keys)
}

fn text() -> impl Strategy<Value = String> {
    let mut texts = vec!["somebody".to_owned(), "7".to_owned(), "1800000000000000".to_owned()];
    for owner in owners() {
        texts.extend([format!("{owner}"), format!("{owner}:8"), format!("{owner}:")]);
    }
    prop::sample::select(texts)
}

fn page() -> impl Strategy<Value = Join> {
    let kind = prop::sample::select(b"llllvjr").prop_map(|letter| NoteKind::of(letter).unwrap());
    let left_ms = prop::sample::select(vec![0, 3_000, 25_000, 90_000]);
    let lifetime_ms = prop::option::of(prop::sample::select(vec![4_000, 30_000, 100_000]));
    let note =
        (kind, operation(), left_ms, lifetime_ms).prop_map(|(kind, operation, left_ms, lifetime_ms)| {
            let Operation { name, owner, .. } = operation;
            let lifetime =
                lifetime_ms.filter(|_| kind == NoteKind::Start).map(|ms| format!(" lifetime={ms}"));
            let name = if kind == NoteKind::Revocation { owner.to_string() } else { name.key().to_string() };
            Note { kind, name, text: format!("{owner}:9{}", lifetime.unwrap_or_default()), left_ms }
        });
    let cursor = |last| prop::sample::select(vec![0, 0, last]);
    let sealed = prop::sample::select(vec![9, 1_800_000_000_000_001]);
    let times = (prop::sample::select(vec![0, 0, 9_000]), prop::sample::select(vec![-9_000, 4_000, 90_000]));
    (cursor(7), cursor(LAST_CURSOR), sealed, times, prop::collection::vec(note, 0..6)).prop_map(
        |(cursor, next, sealed, (wait_ms, complete_ms), notes)| Join::WritePage {
            cursor,
            wait_ms,
            page: Page { next, sealed, complete_ms, notes },
        },
    )
}

fn join() -> impl Strategy<Value = Join> {
    let set = || prop::sample::select(vec![1u64, 1, 1, 2]);
    let ttl_ms = prop::sample::select(vec![30_000, 30_000, 12_000]);
    let record = (set(), prop::option::weighted(0.3, set()), ttl_ms, any::<bool>())
        .prop_map(|(set, from, ttl_ms, failovers)| Record { set, from, ttl_ms, failovers });
    let epoch = || prop::sample::select(vec![1, 1, 2, 3]);
    let wait_ms = || prop::option::of(0..40_000_u64);
    let late = || prop::bool::weighted(0.1);
    prop_oneof![
        3 => Just(Join::Look),
        4 => (record.clone(), late()).prop_map(|(record, late)| Join::Accept { record, late }),
        3 => (record, wait_ms(), late()).prop_map(|(record, wait_ms, late)| Join::Return { record, wait_ms, late }),
        6 => (set(), prop::sample::select(vec![0, 0, 0, 20_000]))
            .prop_map(|(set, quarantine_ms)| Join::Start { set, quarantine_ms }),
        1 => set().prop_map(|set| Join::Abandon { set }),
        1 => set().prop_map(|set| Join::Distrust { set }),
        3 => (1..4u64, 1..4u64).prop_map(|(member, process)| Join::Locate { member, process }),
        2 => (1..4u64, 1..3u32, 1..3u64).prop_map(|(member, generation, host)| Join::Replace { member, generation, host }),
        3 => Just(Join::TakeTurn),
        8 => prop::sample::select(vec![0, 0, 1_000, 3_000, LAST_CURSOR]).prop_map(|cursor| Join::ReadPage { cursor }),
        24 => page(),
        1 => Just(Join::Loaded),
        1 => late().prop_map(|late| Join::Leave { late }),
        8 => (epoch(), [0..4_u32, 0..4_u32], 2..5u64, late())
            .prop_map(|(epoch, since, other, late)| Join::Propose { epoch, since, other, late }),
        6 => (epoch(), wait_ms(), 0..40_000_u64, 1..4_u16, late())
            .prop_map(|(epoch, wait_ms, rest_ms, heard, late)| Join::Confirm { epoch, wait_ms, rest_ms, heard, late }),
        3 => Just(Join::DeclareNew),
        1 => Just(Join::Recall),
        2 => Just(Join::Withdraw),
        1 => Just(Join::Forget),
    ]
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let operations = || prop::collection::vec(operation(), 1..8);
    let ttl_ms = || prop::option::of(prop::sample::select(vec![2_000u64, 15_000, 60_000]));
    prop_oneof![
        40 => (operations(), prop::bool::weighted(0.05))
            .prop_map(|(operations, astray)| Step::Run { operations, astray }),
        24 => join().prop_map(Step::Join),
        15 => prop::sample::select(vec![10, 10, 700, 4_000, 11_000, 32_000]).prop_map(|ms| Step::Pass { ms }),
        1 => Just(Step::Flush),
        2 => Just(Step::Evict),
        1 => prop::sample::select(owners()).prop_map(|owner| Step::Revoke { owner }),
        3 => (operation(), prop::sample::select(vec![0, 5_000, 90_000]))
            .prop_map(|(Operation { name, .. }, left_ms)| Step::Carry { name, left_ms }),
        2 => Just(Step::Swap),
        1 => any::<bool>().prop_map(|keep| Step::Restart { files: if keep { Files::Keep } else { Files::Discard } }),
        1 => operations().prop_map(|operations| Step::Demote { operations }),
        4 => (key(), text(), ttl_ms()).prop_map(|(key, text, ttl_ms)| Step::Write { key, text, ttl_ms }),
        1 => key().prop_map(|key| Step::WriteOtherType { key }),
        4 => key().prop_map(|key| Step::Delete { key }),
    ]
}
