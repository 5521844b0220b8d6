//! The admission record of one space, and the state that belongs to it: `record.lua` in Rust.

use std::sync::Arc;

use super::addresses::{Peers, addresses_text};
use super::budget::Usage;
use super::catch_up::Copying;
use super::entries::Entries;
use super::keyspace::{Keyspace, Value};
use super::votes::Votes;
use super::waiters::Queues;
use crate::Space;
use crate::membership::join::{MemberId, ProcessId, SetId, SetRecord, decode_addresses};
use crate::validity::TTL_MS_MAX;

/// If a server forgot its last token, tokens still grow after this time, as long as clocks differ by less
/// than 2 s.
pub(super) const QUARANTINE_MS_MIN: u64 = 5_000;
pub(super) const QUARANTINE_MS_MAX: u64 = outlasting_ms(TTL_MS_MAX as u64);

/// A wait that outlasts a lease of `ttl_ms`. It adds 1 % for the drift of the holder's clock, and a second.
pub(super) const fn outlasting_ms(ttl_ms: u64) -> u64 {
    ttl_ms + ttl_ms / 100 + 1_000
}

/// How long a quarantine lasts that outlasts every lease granted for up to `ttl_ms`.
pub(super) fn quarantine_for_ms(ttl_ms: u32) -> u64 {
    outlasting_ms(ttl_ms.into()).max(QUARANTINE_MS_MIN)
}

/// The reason for the precaution of a server that cannot be declared new.
const PROMOTED: &str =
    "it was promoted from a replica, or has the data of one, so an earlier primary may have granted leases";

/// The admission record of one space, and the state that exists only in memory.
#[derive(Clone, Debug)]
pub(super) struct AdmissionRecord {
    /// The record as it must be in the data.
    pub(super) record: String,
    pub(super) witness: MemberId,
    pub(super) id: MemberId,
    pub(super) set: Option<SetRecord>,
    /// The text that each batch names, once the set has started.
    pub(super) voter: Option<String>,
    pub(super) quarantine_until_us: u64,
    pub(super) quarantine_reason: &'static str,
    /// The part of the quarantine that has another cause than lost memory.
    pub(super) firm_until_us: u64,
    /// Until then, lost memory may have taken the start of a job.
    pub(super) doubt_us: u64,
    /// Whether the quarantine is only a precaution, because there is no record of earlier votes. An operator
    /// may declare the server new.
    pub(super) is_unknown: bool,
    /// Whether that is also its reason.
    pub(super) is_precaution: bool,
    /// Whether an operator has declared the server new, and it has not started in a set since.
    pub(super) is_declared: bool,
    /// Whether its data came from a replica. It may then lack the record of a set, so it is never new.
    pub(super) is_promoted: bool,
    /// Whether a client has known a set here, and the server has not started in one since. It is not new either.
    pub(super) is_recalled: bool,
    /// Names the last promotion of the process that wrote the record. Zero if there was none, and `None` in an older record.
    pub(super) promotion: Option<u64>,
    /// The record counts as its former primary's until a batch has run after this time.
    pub(super) inherited_until_us: u64,
    /// When the record in the data last differed from the one in memory.
    pub(super) noticed_us: u64,
    pub(super) queues: Queues,
    /// The id of this server process. A copy of its data runs in a process with another id.
    pub(super) process: ProcessId,
    /// When the last batch ran, or when this process started.
    pub(super) voted_us: u64,
    /// When it last voted outside a quarantine, or took over its predecessor's votes.
    pub(super) counted_us: u64,
    pub(super) peers: Peers,
    /// The addresses by which clients reach this member.
    pub(super) home: Vec<Arc<str>>,
    /// Counts the changes that clients must see before they get another vote.
    pub(super) view: u64,
    pub(super) roster: Option<Entries>,
    /// The processes that never return, the latest first.
    pub(super) barred: Vec<ProcessId>,
    pub(super) lack: Option<Copying>,
    /// Until then, a page may be on its way.
    pub(super) copying_until_us: u64,
    /// Whether it has copied a lock.
    pub(super) has_copies: bool,
    /// Whether this process accepted the set itself.
    pub(super) is_founder: bool,
    pub(super) votes: Votes,
    /// Every record of a job that was written after this time is in memory.
    pub(super) uncopied_job_us: u64,
    /// When the last of those that found no room ends.
    pub(super) uncopied_until_us: u64,
    /// The same as `uncopied_job_us`, as of the last loss of keys.
    pub(super) lost_job_us: u64,
    /// The server's history when the record was last compared.
    pub(super) history: Option<u64>,
}

impl AdmissionRecord {
    /// Handles a clock that was set back, which must not make a wait longer.
    pub(super) fn set_back(&mut self, step_us: u64) {
        let deadlines = [
            &mut self.quarantine_until_us,
            &mut self.firm_until_us,
            &mut self.doubt_us,
            &mut self.voted_us,
            &mut self.counted_us,
            &mut self.inherited_until_us,
            &mut self.copying_until_us,
        ];
        let outlasted = self.roster.iter_mut().flat_map(|own| &mut own.outlasted_us);
        let turn = self.lack.iter_mut().flat_map(|lack| [&mut lack.turn_us, &mut lack.ask_us]);
        for time_us in deadlines.into_iter().chain(outlasted).chain(turn) {
            *time_us = time_us.saturating_sub(step_us);
        }
    }

    /// Whether this is the endpoint's first set, and it has not started.
    pub(super) fn may_abandon(&self, set: SetId) -> bool {
        let is_first = |record: &SetRecord| record.set == set && record.from.is_empty();
        self.voter.is_none() && self.set.as_ref().is_some_and(is_first)
    }

    /// An endpoint without a set.
    pub(super) fn blank(id: MemberId) -> Self {
        Self {
            record: String::new(),
            witness: id,
            id,
            set: None,
            voter: None,
            quarantine_until_us: 0,
            quarantine_reason: "",
            firm_until_us: 0,
            doubt_us: 0,
            is_unknown: false,
            is_precaution: false,
            is_declared: false,
            is_promoted: false,
            is_recalled: false,
            promotion: None,
            inherited_until_us: 0,
            noticed_us: 0,
            queues: Queues::default(),
            process: ProcessId::NOBODY,
            voted_us: 0,
            counted_us: 0,
            peers: Peers::default(),
            home: Vec::new(),
            view: 0,
            roster: None,
            barred: Vec::new(),
            lack: None,
            copying_until_us: 0,
            has_copies: false,
            is_founder: false,
            votes: Votes::default(),
            uncopied_job_us: 0,
            uncopied_until_us: 0,
            lost_job_us: 0,
            history: None,
        }
    }

    /// Parses a record. Returns `None` if it has another version or is invalid.
    pub(super) fn parse(text: &str, now_us: u64) -> Option<Self> {
        let mut fields = text.split(' ');
        let mut next = |name: &str| fields.next()?.strip_prefix(name)?.strip_prefix('=');
        let version = next("v")?;
        let witness = MemberId::from_hex(next("witness")?)?;
        let id = MemberId::from_hex(next("id")?)?;
        let set = next("set")?;
        let started = next("started")?;
        let ttl = next("ttl")?;
        let members = next("members")?;
        let from = next("from")?;
        let until_us: u64 = next("until")?.parse().ok()?;
        // Earlier library versions wrote fewer fields.
        let view = next("view").and_then(|view| view.parse().ok()).unwrap_or_default();
        let peers = Peers::parse(next("peers").unwrap_or_default());
        let promotion = next("promotion").and_then(|id| u64::from_str_radix(id, 16).ok());
        let firm_us = next("firm").and_then(|firm| firm.parse().ok()).unwrap_or(until_us);
        let home = next("home").and_then(decode_addresses).unwrap_or_default();
        let replaced = next("replaced").unwrap_or("-");
        if version != "4" {
            return None;
        }
        // The clock may have been set since, and no quarantine is longer than this.
        let until_us = until_us.min(now_us + QUARANTINE_MS_MAX * 1_000);
        let mut admission = Self {
            witness,
            quarantine_until_us: until_us,
            firm_until_us: firm_us.min(until_us),
            doubt_us: until_us,
            view,
            quarantine_reason: "it restarted in quarantine",
            peers,
            home,
            promotion,
            ..Self::blank(id)
        };
        if set != "-" {
            let record = SetRecord::parse(set, ttl.parse().ok()?, members, from)?.with_replaced(replaced)?;
            admission.voter = (started == "1").then(String::new);
            admission.set = Some(record);
        }
        Some(admission)
    }

    pub(super) const fn quarantined_until_us(&self) -> u64 {
        self.quarantine_until_us
    }

    /// Moves the end of every part of the quarantine that is later.
    pub(super) fn set_quarantined_until_us(&mut self, until_us: u64) {
        self.quarantine_until_us = until_us;
        (self.firm_until_us, self.doubt_us) = (self.firm_until_us.min(until_us), self.doubt_us.min(until_us));
    }

    pub(super) fn membership(&self) -> Option<(&SetRecord, Option<&str>)> {
        Some((self.set.as_ref()?, self.voter()))
    }

    /// The text that each batch must name.
    pub(super) fn voter(&self) -> Option<&str> {
        self.voter.as_deref()
    }

    /// The longest TTL that the set allows. Zero without a set.
    pub(super) fn ttl_ms(&self) -> u32 {
        self.set.as_ref().map_or(0, |record| record.ttl_ms)
    }

    /// Handles a loss of keys, which matters only for the records of jobs that are not in memory.
    pub(super) const fn handle_loss(&mut self) {
        self.lost_job_us = self.uncopied_job_us;
    }

    /// Adds what this space uses of the memory.
    pub(super) fn added_to(&self, usage: Usage) -> Usage {
        Usage {
            votes: usage.votes.plus(self.votes.tally()),
            jobs: usage.jobs.plus(self.votes.jobs.tally()),
            queue_bytes: usage.queue_bytes + self.queues.bytes(),
            ..usage
        }
    }

    pub(super) const fn quarantine_left_ms(&self, now_us: u64) -> u64 {
        self.quarantine_until_us.saturating_sub(now_us).div_ceil(1_000)
    }

    /// Starts a quarantine that outlasts every lease granted for up to `ttl_ms`. Returns what
    /// [`hold_votes`](Self::hold_votes) returns.
    pub(super) fn start_quarantine(&mut self, now_us: u64, ttl_ms: u32, reason: &'static str) -> bool {
        self.hold_votes(now_us, quarantine_for_ms(ttl_ms), reason)
    }

    /// Extends the quarantine, and never shortens it. Returns whether it ends later, and so has this reason.
    pub(super) fn hold_votes(&mut self, now_us: u64, quarantine_ms: u64, reason: &'static str) -> bool {
        let until_us = now_us + quarantine_ms * 1_000;
        let is_later = until_us > self.quarantine_until_us;
        if is_later {
            self.quarantine_until_us = until_us;
            self.quarantine_reason = reason;
            self.is_precaution = false;
        }
        self.firm_until_us = self.firm_until_us.max(until_us);
        self.is_unknown = false;
        is_later
    }

    /// The same for votes that a predecessor has cast. Catching up ends this wait.
    pub(super) fn wait_for_memory(&mut self, now_us: u64, lasts_ms: u64, reason: &'static str) {
        let firm_until_us = self.firm_until_us;
        self.hold_votes(now_us, lasts_ms, reason);
        (self.firm_until_us, self.doubt_us) = (firm_until_us, self.doubt_us.max(now_us + lasts_ms * 1_000));
    }

    /// The same for votes that other members have forgotten, which casts no doubt on this one's jobs.
    pub(super) const fn wait_with_others(&mut self, now_us: u64, lasts_ms: u64) {
        let left_ms = self.quarantine_left_ms(now_us);
        if lasts_ms <= left_ms {
            return;
        }
        if left_ms == 0 {
            self.quarantine_reason = "it is a new process, and another member is in quarantine";
            self.is_precaution = false;
        }
        self.quarantine_until_us = now_us + lasts_ms * 1_000;
    }

    /// Until when a quarantine may have taken the start of a job.
    pub(super) fn doubt_until_us(&self) -> u64 {
        self.firm_until_us.max(self.doubt_us)
    }

    /// Marks the quarantine that has just begun as a precaution, unless the server cannot be declared new.
    pub(super) const fn mark_precaution(&mut self) {
        self.is_precaution = !self.is_promoted;
        if self.is_promoted {
            self.quarantine_reason = PROMOTED;
        }
    }

    pub(super) fn start(&mut self, keys: &mut Keyspace, space: &Space, now_us: u64) {
        self.voter = Some(String::new());
        self.start_roster(now_us);
        self.write(keys, space, now_us);
    }

    /// Removes the endpoint from its set and gives it a new identity.
    pub(super) fn leave(&mut self, keys: &mut Keyspace, space: &Space, now_us: u64, blank: MemberId) {
        self.id = blank;
        self.set = None;
        self.voter = None;
        self.inherited_until_us = 0;
        (self.peers, self.home, self.roster, self.lack) = (Peers::default(), Vec::new(), None, None);
        self.write(keys, space, now_us);
    }

    /// Makes the endpoint a member of a set. It forgets whom it gave up, so it becomes another process.
    pub(super) fn enter(&mut self, record: &SetRecord, process_bits: u64, is_founder: bool) {
        self.set = Some(record.clone());
        (self.peers, self.roster, self.lack, self.barred) = (Peers::default(), None, None, Vec::new());
        self.home =
            Vec::from_iter(record.place_of(self.id).map(|at| Arc::clone(&record.members[at].address)));
        self.is_founder = is_founder;
        // A founder has no predecessor.
        self.counted_us = self.counted_us.max(is_founder.into());
        self.inherited_until_us = 0;
        self.draw_process(process_bits);
    }

    pub(super) fn is_for_failovers(&self) -> bool {
        self.set.as_ref().is_some_and(|record| record.failovers)
    }

    /// Writes the record to the data and to memory.
    pub(super) fn write(&mut self, keys: &mut Keyspace, space: &Space, now_us: u64) {
        let started = u8::from(self.voter.is_some());
        self.is_declared &= self.voter.is_none();
        self.is_recalled &= self.voter.is_none();
        let process = if self.is_for_failovers() { format!(":{}", self.process) } else { String::new() };
        let view = if self.view == 0 { String::new() } else { format!(":{}", self.view) };
        self.voter = self
            .set
            .as_ref()
            .filter(|_| started == 1)
            .map(|record| format!("{}:{}{view}{process}", record.set, self.id));
        let Self { witness, id, view, firm_until_us, .. } = self;
        let rest = match &self.set {
            None => "set=- started=0 ttl=0 members=- from=-".to_owned(),
            Some(record) => {
                let SetRecord { set, ttl_ms, .. } = record;
                let members = record.members_text();
                let from = record.from_text();
                format!("set={set} started={started} ttl={ttl_ms} members={members} from={from}")
            }
        };
        let until_us = self.quarantine_until_us;
        let (peers, promotion) = (self.peers.text(), self.promotion.unwrap_or_default());
        let replaced = self.set.as_ref().map_or_else(|| "-".to_owned(), SetRecord::replaced_text);
        self.record = format!(
            "v=4 witness={witness} id={id} {rest} until={until_us} view={view} peers={peers} promotion={promotion:x} \
             firm={firm_until_us} home={} replaced={replaced}",
            addresses_text(&self.home)
        );
        keys.set(&space.member_key(), Value::Text(self.record.clone()), None, now_us / 1_000);
    }
}
