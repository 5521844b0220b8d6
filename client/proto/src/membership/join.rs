//! How an endpoint joins a set: the client's requests, and the endpoint's replies.
//!
//! A set's members never change. Its record lists every member, and each member stores it. Members are identified by
//! ids stored on the endpoints, never by address. An operator may give a member's place to a server at another address.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::address::{SLOT, is_same};
use super::directory::SetList;
pub use super::ids::{MemberId, ProcessId, SetId};
use super::page::{CarriedPage, Lack, Page};
use super::roster::{AcceptedRoster, Confirmation, Roster};
use crate::server::library::LIBRARY_VERSION;
use crate::trouble::Trouble;
use crate::validity::TTL_MS_MAX;
use crate::wire::space::Space;

/// The members of a set for failovers begin with this in a record.
const FAILOVERS: &str = "failovers;";
/// In a directory, this follows, and then its list and a semicolon.
const LIST: &str = "sets=";

/// How many sets of other spaces an endpoint without a set names.
pub const OTHER_SETS_MAX: usize = 3;

/// A member of a set, as listed in the set's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's id.
    pub id: MemberId,
    /// How the client that created the set reached the member: host and port, or the path of a socket. Shown
    /// to people, and used to recognise an endpoint that lost its data.
    pub address: Arc<str>,
}

/// The record of a set. It is the same on each member, and only the [replacement](JoinRequest::Replace) of a server changes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetRecord {
    /// The set's id.
    pub set: SetId,
    /// The longest TTL that members grant. A quarantine lasts slightly longer.
    pub ttl_ms: u32,
    /// All members. More than half of them are a majority.
    pub members: Vec<Member>,
    /// The sets that this set replaces, by an operator's command. Empty for a first set. Only that command
    /// may start a set that replaces others, after their members have left.
    pub from: Vec<SetId>,
    /// Whether the set is made for failovers. Its members may then have replicas.
    pub failovers: bool,
    /// The sets that grant the leases, if this one is a [directory](super::directory).
    pub list: Option<Arc<SetList>>,
    /// How often an operator has given a member another server: its generation. Other members have generation 0.
    pub replaced: BTreeMap<MemberId, u32>,
}

/// A client's request to an endpoint about its membership. Each is atomic, and safe to repeat.
///
/// An endpoint that refuses changes nothing. Compare the [`JoinReply`] with the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinRequest {
    /// Only report the endpoint's state.
    Look,
    /// The same, from a client that has known a set in this space. An endpoint without a set may have lost its votes, so it
    /// withdraws any [declaration](Self::DeclareNew), and takes none until it has started in a set.
    Recall,
    /// Join a new set, and stop voting in the old one. The record lists the endpoint under its current id.
    ///
    /// Only accepted by an endpoint without a set, or a member of a set in [`SetRecord::from`]. The endpoint
    /// does not vote before [`Start`](Self::Start). A first set starts the longest quarantine, unless the endpoint was
    /// [declared new](Self::DeclareNew).
    Accept {
        /// The endpoint's id. An endpoint that has lost its data since then has a new id, and refuses.
        id: MemberId,
        /// The new set.
        record: SetRecord,
    },
    /// Become a member again after a loss of data. Only accepted by an endpoint without a set. It votes after
    /// a quarantine.
    Return {
        /// The endpoint's current id. An endpoint that has lost its data since then has a new id, and
        /// refuses.
        now: MemberId,
        /// The id of the member that it was.
        id: MemberId,
        /// The record of its set, as reported by the other members.
        record: SetRecord,
        /// The longest quarantine of those members, if they are a majority. The endpoint then waits that long, or for the
        /// set's longest TTL if that is longer. Without it, a blank endpoint waits for the longest TTL of any set.
        wait_ms: Option<u64>,
    },
    /// Start voting, because every member has accepted the set. Only accepted by a member of this set.
    Start {
        /// The set's id.
        set: SetId,
        /// How long to stay in quarantine first. For a first set: the longest quarantine that any member
        /// reports. Otherwise: the longest TTL of this set and the sets it replaces.
        quarantine_ms: u32,
    },
    /// Leave a first set that has not started. Another member lost its data, so the set can never be accepted
    /// by all.
    Abandon {
        /// The set's id.
        set: SetId,
    },
    /// Go into quarantine, because the endpoint's clock is off. Only accepted by a member of this set.
    Distrust {
        /// The set's id.
        set: SetId,
    },
    /// Record a further address of a member. Only accepted by this process, or if the endpoint's roster has it.
    Locate {
        /// The member's id.
        id: MemberId,
        /// Its process.
        process: ProcessId,
        /// How the client reaches it.
        address: Arc<str>,
    },
    /// Give a member's place to a server at another address, and give up its process. No server with data of an earlier
    /// generation votes as that member again. That member itself leaves the set. Only accepted by a member of this set.
    Replace {
        /// The set's id.
        set: SetId,
        /// The member, with its new address.
        member: Member,
        /// Its new generation. An earlier one than the endpoint's changes nothing.
        generation: u32,
    },
    /// Leave the set, because its record was copied from another member with the data, or from its primary, or is that of
    /// an earlier set. Only accepted by this process.
    Leave {
        /// The process id.
        process: ProcessId,
    },
    /// Accept a roster, if it [may follow](Roster::may_follow) the current one.
    Propose(Roster),
    /// Vote after a quarantine, because the other members have accepted the roster with which this process entered.
    Confirm(Confirmation),
    /// Ask a process that [lacks](JoinReply::lack) something for the turn to carry pages to it.
    TakeTurn,
    /// Add a [page](JoinReply::page) to the reply, unless the endpoint may serve none at present.
    ReadPage {
        /// Which one. The first is 0.
        cursor: u32,
    },
    /// Copy another member's page.
    WritePage(Box<CarriedPage>),
    /// From an operator: this process has been asked about every job that has a key, so its memory has them all.
    Loaded {
        /// The process id.
        process: ProcessId,
    },
    /// From an operator: this endpoint has never voted, so it need not wait. Only counts if no record on the
    /// endpoint contradicts it, and the endpoint was not promoted from a replica.
    DeclareNew,
    /// From an operator: take that declaration back, unless the endpoint has started in a set since. It leaves a first set
    /// that it has only accepted, and waits like any empty server.
    Withdraw,
    /// From an operator: forget every set. The endpoint then has no set, and is in quarantine.
    Forget,
}

/// A member, as another member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The member's id.
    pub id: MemberId,
    /// Addresses by which clients reach it, in addition to the one in the set's record.
    pub addresses: Vec<Arc<str>>,
}

/// An endpoint's state after a [`JoinRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinReply {
    /// The endpoint's clock, in microseconds since 1970.
    pub server_time_us: u64,
    /// The version of the endpoint's function library.
    pub library_version: u32,
    /// The text that batches must contain for the endpoint to vote. `None` until it belongs to a set that has
    /// started.
    pub voter: Option<Arc<str>>,
    /// The endpoint's id. An endpoint without a set has one too, which shows whether two addresses lead to
    /// one server.
    pub id: MemberId,
    /// The record of its set, if it belongs to one.
    pub record: Option<SetRecord>,
    /// The quarantine, if the endpoint is in one.
    pub quarantine: Option<Quarantine>,
    /// The problem that keeps the endpoint from voting in an ordinary set until somebody fixes it, with the remedy.
    pub trouble: Option<Trouble>,
    /// The process id.
    pub process: ProcessId,
    /// What it knows of the other members of an ordinary set.
    pub peers: Vec<Peer>,
    /// The addresses by which clients have reached its own member. Empty if its record is from before library 17, and has
    /// learned none yet.
    pub home: Vec<Arc<str>>,
    /// Whether the process has voted outside a quarantine, has caught up, or has accepted its set itself.
    pub has_counted: bool,
    /// The process's roster. In a set for failovers, it has none until it has accepted one.
    pub roster: Option<Box<AcceptedRoster>>,
    /// The latest processes that were given up for others in an ordinary set, and never vote again.
    pub barred: Vec<ProcessId>,
    /// What it has still to copy from the other members, if anything.
    pub lack: Option<Lack>,
    /// The page that was [asked for](JoinRequest::ReadPage).
    pub page: Option<Box<Page>>,
    /// Whether the process remembers a vote, whatever keys it has lost, or was promoted.
    pub has_voted: bool,
    /// Whether it is declared new, and has not started in a set since.
    pub is_declared: bool,
    /// Whether its data came from a replica, so that it cannot be declared new.
    pub is_promoted: bool,
    /// For how long a job's start or mark lasts that had no room for a copy.
    pub uncopied_start_ms: u64,
    /// Whether a client has [recalled](JoinRequest::Recall) a set here, so that it cannot be declared new.
    pub is_recalled: bool,
    /// Whether it has the record of an ordinary set from its former primary, and has not voted since its promotion.
    pub is_inherited: bool,
    /// If it has no set: a few other spaces in which it has one. Other namespaces count once they have been used.
    pub other_sets: Vec<Space>,
    /// If it has not started in a set: another database in which the same namespace has one.
    pub other_database: Option<u8>,
    /// When it may last have forgotten the start of a job.
    pub last_loss: Option<Loss>,
    /// Whether it can list all of its locks. For a while after an upgrade, some may still be keys.
    pub lists_locks: bool,
    /// `false` if the client reached the server without the word of its Sentinels, which may have replaced it. The
    /// connection adds this to the reply. Such a server keeps a place that it has, and gets none.
    pub is_named: bool,
    /// How long before it was asked for the request was sent, because it travelled with the login. The connection adds this too.
    pub early_ns: u64,
}

impl JoinReply {
    /// The reply of an endpoint that has only an id: no set, no quarantine, and a clock at zero.
    #[must_use]
    pub const fn blank(id: MemberId) -> Self {
        Self {
            server_time_us: 0,
            library_version: LIBRARY_VERSION,
            voter: None,
            id,
            record: None,
            quarantine: None,
            trouble: None,
            process: ProcessId::NOBODY,
            peers: Vec::new(),
            home: Vec::new(),
            has_counted: false,
            roster: None,
            barred: Vec::new(),
            lack: None,
            page: None,
            has_voted: false,
            is_declared: false,
            is_promoted: false,
            uncopied_start_ms: 0,
            is_recalled: false,
            is_inherited: false,
            other_sets: Vec::new(),
            other_database: None,
            last_loss: None,
            lists_locks: true,
            is_named: true,
            early_ns: 0,
        }
    }

    /// Whether it is a member that does not vote before a client has confirmed its process.
    #[must_use]
    pub fn is_unconfirmed(&self) -> bool {
        self.voter.is_some() && self.roster.as_ref().is_none_or(|accepted| !accepted.is_confirmed)
    }

    /// What keeps the endpoint from voting in a set that is made for failovers, or is not.
    #[must_use]
    pub fn obstacle(&self, failovers: bool) -> Option<Trouble> {
        self.trouble.clone().filter(|_| !failovers)
    }
}

/// A quarantine: the endpoint may have forgotten votes, and does not vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantine {
    /// How long the quarantine still lasts.
    pub left_ms: u64,
    /// Why the endpoint is in quarantine.
    pub reason: Arc<str>,
    /// Whether the only reason is that a server was empty, as a new one is.
    pub is_precaution: bool,
}

/// An event by which an endpoint may have forgotten records, also after its quarantine has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// What has happened.
    pub reason: Arc<str>,
    /// How long ago a request found that the server had restarted, or that its data had changed.
    pub noticed_ms: u64,
}

impl fmt::Display for Member {
    /// The format in a record: id, `@`, address.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, Encoded(&self.address))
    }
}

impl Member {
    /// Parses a member in the format of a record.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (id, address) = text.split_once('@')?;
        Some(Self { id: MemberId::from_hex(id)?, address: decode_address(address)? })
    }
}

/// An address in the format of a record: characters that could be separators are percent-encoded.
pub(crate) struct Encoded<'a>(pub(crate) &'a str);

impl fmt::Display for Encoded<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
            .remove(b'.')
            .remove(b':')
            .remove(b'-')
            .remove(b'_')
            .remove(b'/')
            .remove(b'[')
            .remove(b']');
        utf8_percent_encode(self.0, ESCAPED).fmt(f)
    }
}

/// Parses an address in the format of a record.
fn decode_address(text: &str) -> Option<Arc<str>> {
    percent_decode_str(text).decode_utf8().ok().map(Into::into)
}

/// Parses addresses in the format of a record, which `|` separates.
pub(crate) fn decode_addresses(text: &str) -> Option<Vec<Arc<str>>> {
    text.split('|').filter(|address| !address.is_empty()).map(decode_address).collect()
}

impl Peer {
    /// Parses the peers in a reply. `-` means none.
    #[must_use]
    pub fn parse_all(text: &str) -> Option<Vec<Self>> {
        if text == "-" { Some(Vec::new()) } else { text.split(',').map(Self::parse).collect() }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(5, ':');
        let id = MemberId::from_hex(parts.next()?)?;
        // The three fields in between are for the clients of 0.2.0.
        Some(Self { id, addresses: decode_addresses(parts.nth(3)?)? })
    }
}

impl SetRecord {
    /// The record of a first set that is not made for failovers.
    #[must_use]
    pub const fn first(set: SetId, ttl_ms: u32, members: Vec<Member>) -> Self {
        Self {
            set,
            ttl_ms,
            members,
            from: Vec::new(),
            failovers: false,
            list: None,
            replaced: BTreeMap::new(),
        }
    }

    /// Makes this the record of a directory, if there is a list.
    #[must_use]
    pub fn with_list(self, list: Option<SetList>) -> Self {
        let Some(list) = list else { return self };
        Self {
            set: list.directory(),
            ttl_ms: TTL_MS_MAX,
            failovers: true,
            list: Some(Arc::new(list)),
            ..self
        }
    }

    /// The longest TTL of a lease: that of the listed sets, if there are any.
    #[must_use]
    pub fn lease_ttl_ms(&self) -> u32 {
        self.list.as_ref().map_or(self.ttl_ms, |list| list.ttl_ms())
    }

    /// Over how many sets the names are spread.
    #[must_use]
    pub fn sets(&self) -> usize {
        self.list.as_ref().map_or(1, |list| list.sets().len())
    }

    /// Whether the members are slots of a cluster.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.members.iter().any(|member| member.address.starts_with(SLOT))
    }

    /// Whether the server with this id is a member.
    #[must_use]
    pub fn has_member(&self, id: MemberId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    /// A member's index.
    #[must_use]
    pub fn place_of(&self, id: MemberId) -> Option<usize> {
        self.members.iter().position(|member| member.id == id)
    }

    /// How often an operator has given this member another server.
    #[must_use]
    pub fn generation_of(&self, id: MemberId) -> u32 {
        self.replaced.get(&id).copied().unwrap_or_default()
    }

    /// Gives a member its new address, unless this record has a later generation of it. Returns whether that is a change.
    pub fn replace(&mut self, member: &Member, generation: u32) -> bool {
        let earlier = self.generation_of(member.id);
        let Some(own) = self.members.iter_mut().find(|own| own.id == member.id) else { return false };
        let is_change = generation > earlier || generation == earlier && own != member;
        if is_change {
            own.clone_from(member);
            self.replaced.insert(member.id, generation);
        }
        is_change
    }

    /// A replacement that another record of this set has missed: the member and its generation. If two commands have
    /// replaced one member at once, the larger address wins.
    #[must_use]
    pub fn replacement_beyond(&self, other: &Self) -> Option<(&Member, u32)> {
        let mut pairs = self.members.iter().zip(&other.members).filter(|_| self.set == other.set);
        pairs.find_map(|(own, theirs)| {
            let generation = *self.replaced.get(&own.id)?;
            ((generation, &own.address) > (other.generation_of(own.id), &theirs.address))
                .then_some((own, generation))
        })
    }

    /// The generations in the format of a record: `ID:N,...`, or `-` if no member was replaced.
    #[must_use]
    pub fn replaced_text(&self) -> String {
        let text = |member: &Member| Some(format!("{}:{}", member.id, self.replaced.get(&member.id)?));
        let replaced = Vec::from_iter(self.members.iter().filter_map(text));
        if replaced.is_empty() { "-".to_owned() } else { replaced.join(",") }
    }

    /// Adds the generations in the format of a record. `None` if that is invalid.
    #[must_use]
    pub fn with_replaced(self, text: &str) -> Option<Self> {
        let parse = |text: &str| {
            let (id, generation) = text.split_once(':')?;
            Some((MemberId::from_hex(id)?, generation.parse().ok()?))
        };
        let replaced = text.split(',').filter(|text| *text != "-").map(parse).collect::<Option<_>>()?;
        Some(Self { replaced, ..self })
    }

    /// Whether the members of both sets have the same addresses.
    #[must_use]
    pub fn has_addresses_of(&self, other: &Self) -> bool {
        let is_listed =
            |own: &Member| other.members.iter().any(|member| is_same(&member.address, &own.address));
        self.members.len() == other.members.len() && self.members.iter().all(is_listed)
    }

    /// The members in the format of a record, separated by commas.
    #[must_use]
    pub fn members_text(&self) -> String {
        let members: Vec<String> = self.members.iter().map(ToString::to_string).collect();
        let list = self.list.as_ref().map(|list| format!("{LIST}{list};")).unwrap_or_default();
        [if self.failovers { FAILOVERS } else { "" }, &list, &members.join(",")].concat()
    }

    /// The replaced sets in the format of a record: separated by commas, or `-` if there are none.
    #[must_use]
    pub fn from_text(&self) -> String {
        let from: Vec<String> = self.from.iter().map(ToString::to_string).collect();
        if from.is_empty() { "-".to_owned() } else { from.join(",") }
    }

    /// Parses the value of an endpoint's key `member`. `None` unless that endpoint is a member of a set.
    #[must_use]
    pub fn of_member(value: &str) -> Option<Self> {
        let field = |name| value.strip_prefix("v=4 ")?.split(' ').find_map(|field| field.strip_prefix(name));
        let record =
            Self::parse(field("set=")?, field("ttl=")?.parse().ok()?, field("members=")?, field("from=")?)?;
        record.has_member(MemberId::from_hex(field("id=")?)?).then_some(record)
    }

    /// Parses the fields of a record.
    #[must_use]
    pub fn parse(set: &str, ttl_ms: u32, members: &str, from: &str) -> Option<Self> {
        let (set, marked) = (SetId::from_hex(set)?, members.strip_prefix(FAILOVERS));
        let (list, members) = match marked.and_then(|rest| rest.strip_prefix(LIST)?.split_once(';')) {
            Some((list, members)) => (Some(Arc::new(SetList::parse(set, list)?)), members),
            None => (None, marked.unwrap_or(members)),
        };
        Some(Self {
            set,
            ttl_ms,
            members: members.split(',').map(Member::parse).collect::<Option<_>>()?,
            from: if from == "-" {
                Vec::new()
            } else {
                from.split(',').map(SetId::from_hex).collect::<Option<_>>()?
            },
            failovers: marked.is_some(),
            list,
            replaced: BTreeMap::new(),
        })
    }
}

impl SetId {
    /// The id of a first set. The same members always give the same id, in any order.
    #[must_use]
    pub fn of(members: &[Member]) -> Self {
        let mut ids: Vec<MemberId> = members.iter().map(|member| member.id).collect();
        ids.sort_unstable();
        // FNV-1a over the ids as text.
        let text = ids.iter().map(ToString::to_string).collect::<String>();
        Self::new(text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        }))
    }
}
