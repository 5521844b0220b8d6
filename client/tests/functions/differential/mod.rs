//! Checks that the in-memory store and the function library on a real server give the same replies and keep
//! the same data. Long random histories compare them, with operations, requests to join, restarts, demotions,
//! flushes, evictions, swapped data, manual changes, and passing time.
//!
//! The real server uses a separate clock, which is stopped except when time should pass. So both see the same
//! time in each step, and the duration of a step does not matter.

mod lossy;
mod queues;
mod steps;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use leasehold_proto::job::carry::Item;
use leasehold_proto::server::store::{Data, Left, Role, Store, Value};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{
    Action, ClientId, FencingToken, JoinReply, LeaseName, MemberId, Operation, OwnerId, ProcessId, Reply,
};
use leasehold_test_servers::{self as servers, Data as Files, Fsync, Persistence, Server, ServerOptions};
use proptest::prelude::prop;
use proptest::test_runner::{Config, FileFailurePersistence, TestRunner};

use crate::library;
use steps::{Join, Record, Step, names, owners, space, step};

/// The number of histories, and the most steps in each.
const HISTORIES: u32 = 40;
const STEPS_MAX: usize = 60;

/// This rate stops a clock.
const STILL_PPM: i64 = -1_000_000;

/// The set in which a history begins.
#[derive(Clone, Copy, PartialEq)]
enum Start {
    Ordinary,
    /// A set for failovers, without a roster.
    Failovers,
    /// The same with a confirmed roster, so that the endpoint tells when its votes end.
    Confirmed,
    /// An ordinary set, to which the endpoint has just returned, and in which it may catch up.
    Returned,
}

/// The real server and the store.
struct Pair {
    server: Server,
    store: Store,
    incarnation: u64,
    /// The data set that is currently swapped out.
    other_data: Data,
    /// The last reply of each of the two.
    replies: [JoinReply; 2],
    /// The voter text of each of the two.
    voters: (String, String),
    /// A connection that listens for some clients.
    _listener: TcpStream,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    steps: u64,
    operations: u64,
    grants: u64,
    joins: u64,
    quarantines: u64,
    /// How many keys were compared.
    keys: u64,
    waiting: u64,
    /// How many calls have got the turn to carry pages, and how many notes were read in pages.
    copies: u64,
    notes: usize,
}

/// A key, its value, and its remaining time.
type Entry = (String, Value, Left);

const DUMP: &str = "
local keys, dump = redis.call('KEYS', '*'), {}
table.sort(keys)
for _, key in ipairs(keys) do
  local kind, held = redis.call('TYPE', key).ok, ''
  if kind == 'string' then held = redis.call('GET', key) end
  for _, part in ipairs({key, kind, held, redis.call('PTTL', key)}) do dump[#dump + 1] = part end
end
return dump";

impl Pair {
    fn new() -> Self {
        let persistence = Persistence::AppendOnly(Fsync::Always);
        let server =
            Server::start(ServerOptions { persistence, own_clock: true, ..ServerOptions::default() });
        let server = server.unwrap();
        server.set_clock_rate(STILL_PPM).unwrap();
        library::load(&server);
        let listener = listen(&server);
        let mut store = Store::new(1);
        store.listen(listening());
        Self {
            server,
            store,
            incarnation: 1,
            other_data: Data::default(),
            replies: [0, 0].map(|id| JoinReply::blank(MemberId::new(id))),
            voters: ("none".to_owned(), "none".to_owned()),
            _listener: listener,
            counts: Counts::default(),
        }
    }

    fn command(&self, args: &[&str]) -> servers::Reply {
        self.server.command(args).unwrap()
    }

    fn dump(&self) -> Vec<Entry> {
        let servers::Reply::Array(parts) = self.command(&["EVAL", DUMP, "0"]) else { panic!("no dump") };
        let entry = |part: &[servers::Reply]| {
            let held = part[2].text().unwrap();
            let value = match part[1].text().unwrap() {
                "string" => Value::Text(held.to_owned()),
                _ => Value::OtherType,
            };
            let left = match part[3].integer().unwrap() {
                -1 => Left::Forever,
                left_ms if left_ms.unsigned_abs() > FOREVER_MS => Left::Forever,
                left_ms => Left::Ms(left_ms.unsigned_abs()),
            };
            (part[0].text().unwrap().to_owned(), value, left)
        };
        parts.chunks_exact(4).map(entry).collect()
    }

    /// The server's time.
    fn now_us(&self) -> u64 {
        let servers::Reply::Array(time) = self.command(&["TIME"]) else { panic!("no time") };
        let part = |index: usize| time[index].text().unwrap().parse::<u64>().unwrap();
        part(0) * 1_000_000 + part(1)
    }

    /// Runs a step on both, and compares the replies and the data.
    fn take(&mut self, step: &Step) {
        self.counts.steps += 1;
        let now_us = self.now_us();
        match step {
            Step::Run { operations, astray } => {
                let (real, ours) = self.voters.clone();
                let voters = if *astray { ("1:1".to_owned(), "1:1".to_owned()) } else { (real, ours) };
                self.run(&voters, operations);
            }
            Step::Join(join) => self.join(join),
            Step::Pass { ms } => self.server.step_clock(i64::from(*ms)).unwrap(),
            Step::Flush => {
                self.command(&["FLUSHALL"]);
                self.store.flush();
                self.other_data = Data::default();
            }
            Step::Evict => {
                // So that both count an eviction, whatever has expired.
                self.take(&Step::Write { key: "page".to_owned(), text: "x".to_owned(), ttl_ms: None });
                self.server.evict_all().unwrap();
                self.store.evict("page", now_us);
                self.store.flush();
                self.other_data = Data::default();
            }
            Step::Revoke { owner } => self.revoke(*owner),
            Step::Carry { name, left_ms } => self.carry(name, *left_ms),
            Step::Swap => {
                self.command(&["SWAPDB", "0", "1"]);
                self.store.swap_data(&mut self.other_data);
            }
            Step::Restart { files } => self.restart(*files),
            Step::Demote { operations } => {
                self.command(&["REPLICAOF", "127.0.0.1", "1"]);
                self.store.set_role(Role::Replica);
                let voters = self.voters.clone();
                self.run(&voters, operations);
                self.join(&Join::Look);
                self.command(&["REPLICAOF", "NO", "ONE"]);
                self.store.set_role(Role::Master);
            }
            Step::Write { key, text, ttl_ms } => {
                let ttl = ttl_ms.map(|ms| ms.to_string());
                let px = ttl.iter().flat_map(|ttl| ["PX", ttl.as_str()]);
                let args: Vec<&str> = ["SET", key, text].into_iter().chain(px).collect();
                self.command(&args);
                self.store.set(key, Value::Text(text.clone()), *ttl_ms, now_us);
            }
            Step::WriteOtherType { key } => {
                self.command(&["DEL", key]);
                self.command(&["RPUSH", key, "a"]);
                self.store.set(key, Value::OtherType, None, now_us);
            }
            Step::Delete { key } => {
                self.command(&["DEL", key]);
                self.store.del(key, now_us);
            }
        }
        self.compare_kept();
    }

    fn run(&mut self, (real, ours): &(String, String), operations: &[Operation]) {
        let reply = library::run(&self.server, real, operations);
        let now_us = self.now_us();
        let answer = self.store.run(&space(), ours, operations, now_us);
        match (&reply, &answer) {
            (Ok(BatchReply::Done { replies, .. }), Ok(BatchReply::Done { replies: answers, .. })) => {
                self.counts.operations += operations.len() as u64;
                for ((reply, answer), operation) in replies.iter().zip(answers).zip(operations) {
                    self.counts.grants += u64::from(matches!(reply, Reply::Granted { .. }));
                    self.counts.waiting += u64::from(matches!(reply, Reply::Waiting { .. }));
                    assert_eq!(reply, answer, "the server and the store, to {operation:?}");
                }
            }
            (Err(refusal), Err(ours)) => assert_eq!(first_word(refusal), first_word(ours)),
            _ => assert_eq!(reply.as_ref().ok(), answer.as_ref().ok(), "{reply:?}, {answer:?}"),
        }
    }

    fn join(&mut self, join: &Join) {
        self.counts.joins += 1;
        let reply = library::join(&self.server, &join.to(&self.replies[0]));
        let now_us = self.now_us();
        let answer = self.store.join(&space(), &join.to(&self.replies[1]), now_us);
        let (reply, answer) = match (reply, answer) {
            (Ok(reply), Ok(answer)) => (reply, answer),
            (Err(refusal), Err(ours)) => return assert_eq!(first_word(&refusal), first_word(&ours)),
            (reply, answer) => panic!("to {join:?} the server says {reply:?}, the store {answer:?}"),
        };
        let told = |reply: &JoinReply| {
            let voter = reply.voter.clone().map(|voter| voter.replace(&reply.id.to_string(), "ID"));
            let process = reply.process;
            let voter = voter.map(|voter| voter.replace(&process.to_string(), "PROCESS"));
            let mut roster = reply.roster.clone();
            for entry in roster.iter_mut().flat_map(|accepted| &mut accepted.roster.entries) {
                entry.process = if entry.process == process { ProcessId::new(0) } else { entry.process };
            }
            let mut page = reply.page.clone();
            if let Some(page) = &mut page {
                page.notes.sort();
                // Lua rounds a seal that lies beyond the largest token.
                page.sealed = page.sealed.min(1 << 53);
            }
            JoinReply {
                page,
                voter: voter.map(Into::into),
                id: MemberId::new(0),
                process: ProcessId::new(0),
                roster,
                // A demoted server gets no data here, which only the library sees. Real replicas test this elsewhere.
                is_inherited: false,
                // A store has no databases, so it does not see a record that was swapped into another one.
                other_sets: Vec::new(),
                other_database: None,
                // Only the store's clock stands still between two calls.
                last_loss: reply
                    .last_loss
                    .clone()
                    .map(|loss| leasehold_proto::membership::join::Loss { noticed_ms: 0, ..loss }),
                ..reply.clone()
            }
        };
        assert_eq!(told(&reply), told(&answer), "to {join:?}");
        self.counts.quarantines += u64::from(reply.quarantine.is_some());
        self.counts.copies += u64::from(reply.lack.as_ref().is_some_and(|lack| lack.turn_ms == 0));
        self.counts.notes += reply.page.as_ref().map_or(0, |page| page.notes.len());
        let text = |reply: &JoinReply| reply.voter.as_deref().unwrap_or("none").to_owned();
        self.voters = (text(&reply), text(&answer));
        self.replies = [reply, answer];
    }

    /// Plays a history on an empty endpoint that votes.
    fn play(&mut self, start: Start, history: &[Step]) {
        // Only a restart ends the locks and tokens of the last history. Every third history is on a cache from its start.
        self.take(&Step::Restart { files: Files::Discard });
        self.take(if history.len().is_multiple_of(3) { &Step::Evict } else { &Step::Flush });
        let first = Record {
            set: 1,
            from: None,
            ttl_ms: 30_000,
            failovers: matches!(start, Start::Failovers | Start::Confirmed),
        };
        self.take(&Step::Join(Join::Forget));
        if start == Start::Returned {
            self.join(&Join::Return { record: first, wait_ms: Some(0), late: false });
        } else {
            self.join(&Join::Accept { record: first, late: false });
            self.join(&Join::Start { set: 1, quarantine_ms: 0 });
        }
        if matches!(start, Start::Confirmed | Start::Returned) {
            self.join(&Join::Propose { epoch: 1, since: [1, 1], other: 2, late: false });
            self.join(&Join::Confirm { epoch: 1, wait_ms: None, rest_ms: 0, heard: 3, late: false });
        }
        self.take(&Step::Pass { ms: if start == Start::Returned { 200 } else { 32_000 } });
        history.iter().for_each(|step| self.take(step));
        // Only a reply to a join shows what is in memory.
        self.take(&Step::Join(Join::Look));
    }

    fn revoke(&mut self, owner: OwnerId) {
        let key = space().revoked_key(owner);
        library::call(&self.server, "lh_write", &[library::SPACE, &key, "why", "9000"]).unwrap();
        self.store.write(&space(), &key, "why", 9_000, self.now_us()).unwrap();
    }

    fn carry(&mut self, name: &LeaseName, left_ms: u64) {
        let now_us = self.now_us();
        let item = Item {
            key: space().started_key(name),
            text: "carried".to_owned(),
            until_ms: now_us / 1_000 + left_ms,
        };
        let arguments = [library::SPACE, &item.key, &item.text, &item.until_ms.to_string()];
        let reply = self.command(&[&["FCALL", "lh_carry", "0"][..], &arguments].concat());
        let servers::Reply::Array(reply) = reply else { panic!("{reply}") };
        let mut ours = self.store.carry(&space(), &[item], now_us).unwrap();
        let (left_ms, text) =
            ours.entries.remove(0).map(|entry| (entry.left_ms, entry.text)).unwrap_or_default();
        assert_eq!([reply[2].to_string(), reply[3].to_string()], [left_ms.to_string(), text]);
    }

    fn restart(&mut self, files: Files) {
        self.server.restart(files).unwrap();
        self.incarnation += 1;
        match files {
            Files::Keep => self.store.restart(self.incarnation),
            Files::Discard => {
                library::load(&self.server);
                self.other_data = Data::default();
                self.store.restart_empty(self.incarnation);
            }
        }
        self._listener = listen(&self.server);
        self.store.listen(listening());
    }

    /// Compares all keys with their values and remaining times.
    fn compare_kept(&mut self) {
        let now_us = self.now_us();
        let kept = self.store.iter(now_us);
        let ours: Vec<Entry> = kept.map(|(key, value, left)| (key.to_owned(), value.clone(), left)).collect();
        self.counts.keys += ours.len() as u64;
        assert_eq!(masked(self.dump()), masked(ours), "the server and the store keep different things");
        let names: Vec<LeaseName> = names().into_iter().map(|name| LeaseName::new(name).unwrap()).collect();
        let listed = ["lh:lock:", "lh:grace:", "lh:started:"]
            .map(|prefix| library::list(&self.server, prefix).concat());
        assert_eq!(
            BTreeSet::from_iter(listed.concat()),
            BTreeSet::from_iter(self.store.list(&space(), now_us))
        );
        let shown = library::show(&self.server, &names);
        assert_eq!(
            shown,
            self.store.show(&space(), &names, now_us),
            "the server and the store show different things"
        );
    }
}

/// The client that listens for hand-overs. Others do not listen, and are skipped.
fn listening() -> ClientId {
    owners()[0].client()
}

/// The connection on which it listens.
fn listen(server: &Server) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
    write!(stream, "SUBSCRIBE {}\r\n", space().wake_channel(listening())).unwrap();
    // The confirmation has six lines.
    assert_eq!(BufReader::new(stream.try_clone().unwrap()).lines().take(6).count(), 6);
    stream
}

/// The error code.
fn first_word(error: &str) -> Option<&str> {
    error.split(' ').next()
}

/// A key that expires later than this counts as permanent. Only the library's own record does, at a random
/// time.
const FOREVER_MS: u64 = 1 << 50;

/// Removes the ids that each of the two has drawn.
fn masked(entries: Vec<Entry>) -> Vec<Entry> {
    let mask = |text: &str| {
        let is_own = |word: &&str| ["witness=", "id=", "promotion="].iter().any(|key| word.starts_with(key));
        text.split(' ').filter(|word| !is_own(word)).collect::<Vec<_>>().join(" ")
    };
    let masked = |(key, value, left)| match value {
        Value::Text(text) if key == "lh:member" => (key, Value::Text(mask(&text)), left),
        value => (key, value, left),
    };
    entries.into_iter().map(masked).collect()
}

#[test]
fn the_store_and_the_library_say_the_same_and_keep_the_same() {
    let first = LeaseName::new("job").unwrap().stripe();
    assert!(names().iter().filter(|name| LeaseName::new(name).unwrap().stripe() == first).count() > 1);
    let pair = RefCell::new(Pair::new());
    let cases =
        std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(HISTORIES);
    let found = FileFailurePersistence::Direct("tests/proptest-regressions/differential.txt");
    let config = Config { cases, failure_persistence: Some(Box::new(found)), ..Config::default() };
    let outcome = TestRunner::new(config).run(&prop::collection::vec(step(), 1..STEPS_MAX), |history| {
        let start = [Start::Ordinary, Start::Failovers, Start::Returned, Start::Confirmed, Start::Returned]
            [history.len() % 5];
        pair.borrow_mut().play(start, &history);
        Ok(())
    });
    if let Err(error) = outcome {
        panic!("{error}");
    }
    let counts = &pair.borrow().counts;
    println!("{counts:#?}");
    assert!(counts.grants > 0 && counts.keys > 0 && counts.copies > 0 && counts.notes > 0, "{counts:?}");
    assert!(counts.waiting > 0 && counts.quarantines > 0 && counts.joins > counts.quarantines, "{counts:?}");
}

#[test]
fn neither_grants_a_lock_for_which_no_token_is_left() {
    let name = LeaseName::new("job").unwrap();
    let run = |owner, action| Step::Run {
        operations: vec![Operation { name: name.clone(), owner, action }],
        astray: false,
    };
    let (waiter, holder) = (owners()[0], owners()[1]);
    let last = run(holder, Action::Restore { ttl_ms: 1_000, fence: FencingToken::new((1 << 53) - 1) });
    let wait = run(waiter, Action::AcquireOrWait { ttl_ms: 30_000, proposal: 1, ticket: 1 });
    let mut pair = Pair::new();
    pair.play(Start::Confirmed, &[last, wait.clone(), run(holder, Action::Release), wait]);
    assert_eq!((pair.counts.grants, pair.counts.waiting), (1, 1));
}
