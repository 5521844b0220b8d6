//! The admission record of one space, and the state that belongs to it: `record.lua` in Rust.

use super::budget::Usage;
use super::keyspace::{Keyspace, Value};
use super::peers::Peers;
use super::votes::Votes;
use super::waiters::Queues;
use crate::Space;
use crate::membership::join::{MemberId, ProcessId, SetId, SetRecord};
use crate::membership::roster::AcceptedRoster;
use crate::validity::TTL_MS_MAX;

/// If a server forgot its last token, tokens still grow after this time, as long as clocks differ by less
/// than 2 s.
pub(super) const QUARANTINE_MS_MIN: u64 = 5_000;
pub(super) const QUARANTINE_MS_MAX: u64 = outlasting_ms(TTL_MS_MAX as u64);

/// A wait that outlasts a lease of `ttl_ms`. It adds 1 % for the drift of the holder's clock, and a second.
pub(super) const fn outlasting_ms(ttl_ms: u64) -> u64 {
    ttl_ms + ttl_ms / 100 + 1_000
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
    pub(super) peers: Peers,
    /// In a set for failovers: the last roster that this process accepted, and when.
    pub(super) roster: Option<(AcceptedRoster, u64)>,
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
        self.quarantine_until_us = self.quarantine_until_us.saturating_sub(step_us);
        self.voted_us = self.voted_us.saturating_sub(step_us);
        self.inherited_until_us = self.inherited_until_us.saturating_sub(step_us);
        self.peers.set_back(step_us);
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
            is_unknown: false,
            is_precaution: false,
            is_declared: false,
            is_promoted: false,
            is_recalled: false,
            promotion: None,
            inherited_until_us: 0,
            noticed_us: 0,
            queues: Queues::default(),
            process: ProcessId::new(0),
            voted_us: 0,
            peers: Peers::default(),
            roster: None,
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
        let peers = Peers::parse(next("view"), next("peers"));
        let promotion = next("promotion").and_then(|id| u64::from_str_radix(id, 16).ok());
        if version != "4" {
            return None;
        }
        let mut admission = Self {
            witness,
            // The clock may have been set since, and no quarantine is longer than this.
            quarantine_until_us: until_us.min(now_us + QUARANTINE_MS_MAX * 1_000),
            quarantine_reason: "it restarted in quarantine",
            peers,
            promotion,
            ..Self::blank(id)
        };
        if set != "-" {
            let record = SetRecord::parse(set, ttl.parse().ok()?, members, from)?;
            admission.voter = (started == "1").then(String::new);
            admission.set = Some(record);
        }
        Some(admission)
    }

    pub(super) const fn quarantined_until_us(&self) -> u64 {
        self.quarantine_until_us
    }

    pub(super) const fn set_quarantined_until_us(&mut self, until_us: u64) {
        self.quarantine_until_us = until_us;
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
        self.hold_votes(now_us, outlasting_ms(ttl_ms.into()).max(QUARANTINE_MS_MIN), reason)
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
        self.is_unknown = false;
        is_later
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
        self.write(keys, space, now_us);
    }

    /// Removes the endpoint from its set and gives it a new identity.
    pub(super) fn leave(&mut self, keys: &mut Keyspace, space: &Space, now_us: u64, blank: MemberId) {
        self.id = blank;
        self.set = None;
        self.voter = None;
        self.inherited_until_us = 0;
        self.peers.forget();
        self.roster = None;
        self.write(keys, space, now_us);
    }

    /// Makes the endpoint a member of a set. In a set for failovers, it gets a new process id.
    pub(super) fn enter(&mut self, record: &SetRecord, successor: Option<ProcessId>, is_founder: bool) {
        self.set = Some(record.clone());
        self.peers.forget();
        self.roster = None;
        self.is_founder = is_founder;
        self.inherited_until_us = 0;
        self.process = successor.unwrap_or(self.process);
    }

    pub(super) fn is_for_failovers(&self) -> bool {
        self.set.as_ref().is_some_and(|record| record.failovers)
    }

    pub(super) fn has_member(&self, id: MemberId) -> bool {
        self.set.as_ref().is_some_and(|record| record.members.iter().any(|member| member.id == id))
    }

    /// Writes the record to the data and to memory.
    pub(super) fn write(&mut self, keys: &mut Keyspace, space: &Space, now_us: u64) {
        let started = u8::from(self.voter.is_some());
        self.is_declared &= self.voter.is_none();
        self.is_recalled &= self.voter.is_none();
        let process = if self.is_for_failovers() { format!(":{}", self.process) } else { String::new() };
        self.voter = self
            .set
            .as_ref()
            .filter(|_| started == 1)
            .map(|record| format!("{}:{}{}{process}", record.set, self.id, self.peers.voter_suffix()));
        let Self { witness, id, .. } = self;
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
        self.record =
            format!("v=4 witness={witness} id={id} {rest} until={until_us}{peers} promotion={promotion:x}");
        keys.set(&space.member_key(), Value::Text(self.record.clone()), None, now_us / 1_000);
    }
}
