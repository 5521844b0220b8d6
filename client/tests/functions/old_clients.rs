//! Tests how the library serves the clients of 0.2.0 beside rosters. `make rollout` has real ones.

use leasehold_proto::membership::page::{CarriedPage, LAST_CURSOR, Page};
use leasehold_proto::membership::roster::{Confirmation, Entry, Roster};
use leasehold_proto::server::library::LIBRARY;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{JoinReply, JoinRequest, Member, MemberId, ProcessId, Reply, SetRecord};
use leasehold_test_servers::{self as servers, Server, ServerOptions};

use crate::library::{self, SPACE};
use crate::member::{QUARANTINE_MS, SET, TTL_MS, acquire, release};
use crate::upgrade::upgrade;

const OTHER: MemberId = MemberId::new(2);
const OLD: ProcessId = ProcessId::new(0xa);
const NEW: ProcessId = ProcessId::new(0xb);

/// The first of two members. Its clock stands still, and it has been told that the other one's process is [`OLD`].
struct Witness(Server);

impl Witness {
    fn start(library: &str) -> Self {
        let server = Server::start(ServerOptions { own_clock: true, ..ServerOptions::default() }).unwrap();
        server.set_clock_rate(-1_000_000).unwrap();
        server.command(&["FUNCTION", "LOAD", library]).unwrap();
        let this = Self(server);
        let id = this.join(&JoinRequest::DeclareNew).id;
        let members = [id, OTHER].map(|id| Member { id, address: format!("{id}:1").into() });
        this.join(&JoinRequest::Accept { id, record: SetRecord::first(SET, TTL_MS, members.into()) });
        this.join(&JoinRequest::Start { set: SET, quarantine_ms: 0 });
        this.introduce(OLD);
        this
    }

    fn join(&self, request: &JoinRequest) -> JoinReply {
        library::join(&self.0, request).unwrap()
    }

    /// Returns the other member's process, its successor, and when that follows, as 0.2.0 reads them.
    fn introduce(&self, process: ProcessId) -> String {
        let words = [SET.to_string(), OTHER.to_string(), process.to_string()];
        let reply =
            library::call(&self.0, "lh_join", &[SPACE, "introduce", &words[0], &words[1], &words[2], "-"]);
        let Ok(servers::Reply::Array(fields)) = reply else { panic!("{reply:?}") };
        fields[12].to_string()[17..].trim_end_matches(':').to_owned()
    }

    /// The other member's process in the roster, and how long leases with its predecessors may last.
    fn entry(&self) -> (ProcessId, u64) {
        let accepted = self.join(&JoinRequest::Look).roster.unwrap();
        (accepted.roster.entries[1].process, accepted.outlasted_ms[1])
    }

    /// Proposes a roster in which both processes enter.
    fn propose(&self, other: ProcessId) -> ProcessId {
        let process = self.join(&JoinRequest::Look).process;
        let entries = [process, other].map(|process| Entry { process, since: 1 }).into();
        self.join(&JoinRequest::Propose(Roster { epoch: 1, entries }));
        process
    }

    fn ask_unmarked(&self, operation: leasehold_proto::Operation) -> Reply {
        let voter = library::unmarked(&self.join(&JoinRequest::Look).voter.unwrap());
        let Ok(BatchReply::Done { mut replies, .. }) = library::run(&self.0, &voter, &[operation]) else {
            panic!()
        };
        replies.remove(0)
    }

    fn serves_pages(&self) -> bool {
        self.join(&JoinRequest::ReadPage { cursor: 0 }).page.is_some()
    }

    fn pass(&self, ms: u64) {
        self.0.step_clock(ms.cast_signed()).unwrap();
    }
}

#[test]
fn an_introduced_process_takes_the_entry_after_the_ttl_unless_the_old_one_objects() {
    for objects in [false, true] {
        let witness = Witness::start(LIBRARY);
        witness.ask_unmarked(acquire("job"));
        assert_eq!(witness.introduce(NEW), format!("{OLD}:{NEW}:30300"));
        assert_eq!(witness.entry(), (ProcessId::NOBODY, 30_600));
        if objects {
            witness.introduce(OLD);
        } else {
            witness.pass(30_600);
        }
        assert_eq!(witness.entry(), (if objects { OLD } else { NEW }, 0));
    }
}

#[test]
fn the_process_of_a_roster_shows_as_an_applicant_to_which_nobody_can_object() {
    let witness = Witness::start(LIBRARY);
    witness.ask_unmarked(acquire("job"));
    witness.propose(NEW);
    assert_eq!(witness.introduce(OLD), format!("{}:{NEW}:30600", ProcessId::NOBODY));
    witness.pass(30_600);
    assert_eq!(witness.introduce(OLD), format!("{NEW}::0"));
}

#[test]
fn a_hold_delays_only_a_process_that_has_not_heard_every_member() {
    for (heard, is_held) in [(0b01, true), (0b11, false)] {
        let witness = Witness::start(LIBRARY);
        let process = witness.propose(OLD);
        witness.join(&JoinRequest::Confirm(Confirmation {
            process,
            epoch: 1,
            wait_ms: Some(0),
            rest_ms: 0,
            heard,
        }));
        library::call(&witness.0, "lh_join", &[SPACE, "hold", &process.to_string(), "8000"]).unwrap();
        assert_eq!(witness.join(&JoinRequest::Look).quarantine.is_some(), is_held);
    }
}

#[test]
fn pages_and_unmarked_votes_are_a_ttl_apart_and_releases_always_pass() {
    let witness = Witness::start(LIBRARY);
    assert!(witness.serves_pages());
    assert!(
        matches!(witness.ask_unmarked(acquire("job")), Reply::Refused(why) if why.contains("before 0.3.0"))
    );
    assert_eq!(witness.ask_unmarked(release("job")), Reply::Missing);
    witness.pass(QUARANTINE_MS - 1);
    assert!(!witness.serves_pages(), "the refused client would starve");
    witness.pass(1);
    assert!(matches!(witness.ask_unmarked(acquire("job")), Reply::Granted { .. }));
    witness.pass(QUARANTINE_MS);
    assert!(witness.serves_pages());
}

/// It could not catch up beside those clients, and has served its quarantine. Then another member restarts, and offers a page.
#[test]
fn a_process_that_serves_unmarked_votes_takes_no_page() {
    let witness = Witness::start(LIBRARY);
    let process = witness.propose(OLD);
    let confirmation = Confirmation { process, epoch: 1, wait_ms: Some(1), rest_ms: 0, heard: 0b11 };
    witness.join(&JoinRequest::Confirm(confirmation));
    witness.pass(QUARANTINE_MS);
    assert!(matches!(witness.ask_unmarked(acquire("job")), Reply::Granted { .. }));
    let offer_page = || {
        let JoinReply { lack, roster, server_time_us, .. } = witness.join(&JoinRequest::TakeTurn);
        let page = CarriedPage {
            source: OLD,
            entries: roster.unwrap().roster.entries,
            cursor: 0,
            asked_us: server_time_us,
            wait_ms: 0,
            barred: Vec::new(),
            page: Page { next: LAST_CURSOR, sealed: 0, complete_ms: 0, notes: Vec::new() },
        };
        let has_caught_up = witness.join(&JoinRequest::WritePage(Box::new(page))).lack.is_none();
        (lack.unwrap().turn_ms == 0, has_caught_up)
    };
    assert_eq!(offer_page(), (false, false));
    assert!(matches!(witness.ask_unmarked(acquire("other")), Reply::Granted { .. }));
    witness.pass(QUARANTINE_MS);
    assert_eq!(offer_page(), (true, true));
}

#[test]
fn the_upgrade_makes_a_roster_of_the_peers_and_keeps_their_timers() {
    for has_applicant in [false, true] {
        let witness = Witness::start(library::released(16).text);
        witness.ask_unmarked(acquire("job"));
        if has_applicant {
            witness.introduce(NEW);
        }
        upgrade(&witness.0, LIBRARY);
        assert_eq!(witness.entry(), if has_applicant { (ProcessId::NOBODY, 30_300) } else { (OLD, 0) });
        assert_eq!(witness.join(&JoinRequest::Look).quarantine, None);
        assert!(!witness.serves_pages(), "its locks may still be keys");
        witness.pass(QUARANTINE_MS);
        assert!(witness.serves_pages());
    }
}

#[test]
fn no_client_introduces_a_process_with_the_data_of_a_replaced_server() {
    let witness = Witness::start(LIBRARY);
    let member = Member { id: OTHER, address: "new:1".into() };
    witness.join(&JoinRequest::Replace { set: SET, member, generation: 1 });
    let current = ProcessId::new(1 << 32);
    assert_eq!(witness.introduce(NEW), format!("{}::0", ProcessId::NOBODY));
    assert!(witness.introduce(current).contains(&current.to_string()));
}
