//! A release grants the lock to the first waiter, and tells it. `differential/` compares everything else
//! about the wait queue with the in-memory endpoints.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_proto::attempt::waiting::QUEUE_LEN_MAX;
use leasehold_proto::wire::operation::Notification;
use leasehold_proto::wire::{BatchReply, decode_notification};
use leasehold_proto::{Action, ClientId, FencingToken, HandOver, LeaseName, Operation, OwnerId, Reply};
use leasehold_test_servers::Server;

use crate::member::VotingServer;

pub(crate) const HOLDER: OwnerId = OwnerId::of(ClientId::new(1), 7);
pub(crate) const FIRST: OwnerId = OwnerId::of(ClientId::new(2), 7);
pub(crate) const SECOND: OwnerId = OwnerId::of(ClientId::new(3), 7);
pub(crate) const THIRD: OwnerId = OwnerId::of(ClientId::new(4), 7);

const SECOND_US: u64 = 1_000_000;
/// Waiters ask for this TTL, and are granted half of it. A waiter that does not ask again within a quarter of it is
/// skipped, so it must be longer than any pause of this machine.
const TTL_MS: u32 = 20_000;
const GIVEN_MS: u64 = 10_000;

/// An acquire by an owner that has waited for `waited_us` by its own clock.
fn wait(name: &str, owner: OwnerId, waited_us: u64) -> Operation {
    wait_by(now_us(), name, owner, waited_us)
}

pub(crate) fn wait_by(clock_us: u64, name: &str, owner: OwnerId, waited_us: u64) -> Operation {
    let ticket = clock_us - waited_us;
    operation(name, owner, Action::AcquireOrWait { ttl_ms: TTL_MS, proposal: clock_us, ticket })
}

fn ahead(reply: &Reply) -> u32 {
    match reply {
        Reply::Waiting { ahead, .. } => *ahead,
        other => panic!("not in the queue: {other:?}"),
    }
}

fn is_granted(reply: &Reply) -> bool {
    matches!(reply, Reply::Granted { .. })
}

fn now_us() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros()).unwrap()
}

pub(crate) fn operation(name: &str, owner: OwnerId, action: Action) -> Operation {
    Operation { name: LeaseName::new(name).unwrap(), owner, action }
}

/// An acquire with the proposal that a client would make.
fn acquire(name: &str, owner: OwnerId, ttl_ms: u32) -> Operation {
    operation(name, owner, Action::Acquire { ttl_ms, proposal: now_us() })
}

pub(crate) fn release(name: &str, owner: OwnerId) -> Operation {
    operation(name, owner, Action::Release)
}

fn is_held(reply: &Reply) -> bool {
    matches!(reply, Reply::Held { .. })
}

/// The notifications for one client.
pub(crate) struct Listener(BufReader<TcpStream>);

impl Listener {
    pub(crate) fn start(server: &Server, client: ClientId) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let mut listener = Self(BufReader::new(stream));
        listener.0.get_mut().write_all(format!("SUBSCRIBE lh:wake:{client}\r\n").as_bytes()).unwrap();
        listener.next();
        listener
    }

    /// The last part of the next array that the server sends.
    fn next(&mut self) -> String {
        let mut line = || {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            line.trim_end().to_owned()
        };
        let parts: u32 = line().strip_prefix('*').unwrap().parse().unwrap();
        (0..parts).map(|_| if line().starts_with('$') { line() } else { String::new() }).last().unwrap()
    }

    pub(crate) fn notification(&mut self) -> Notification {
        assert_eq!(self.next(), "", "the server first checks that the client listens");
        decode_notification(&self.next()).unwrap()
    }

    pub(crate) fn hand_over(&mut self) -> HandOver {
        match self.notification() {
            Notification::HandOver(hand_over) => hand_over,
            other => panic!("no hand-over: {other:?}"),
        }
    }

    /// The messages so far: the server answers a ping after what it has said already.
    pub(crate) fn messages(&mut self) -> Vec<String> {
        self.0.get_mut().write_all(b"PING that-is-all\r\n").unwrap();
        std::iter::repeat_with(|| self.next()).take_while(|text| text != "that-is-all").collect()
    }

    pub(crate) fn hears_nothing(&mut self) -> bool {
        self.messages().is_empty()
    }
}

impl VotingServer {
    /// Takes a lock that must be free. Returns its token.
    pub(crate) fn take_as(&self, name: &str, owner: OwnerId, ttl_ms: u32) -> FencingToken {
        match self.ask(acquire(name, owner, ttl_ms)) {
            Reply::Granted { fence } => fence,
            other => panic!("{name} was not free: {other:?}"),
        }
    }

    /// The remaining TTL of a lock, as another owner sees it.
    fn left_ms(&self, name: &str) -> u64 {
        match self.ask(operation(name, OwnerId::new(0x5713), Action::Validate)) {
            Reply::Held { left_ms } => left_ms,
            other => panic!("no lock: {other:?}"),
        }
    }

    /// `OWNER:TOKEN` of a lock.
    fn value(&self, name: &str) -> Option<String> {
        self.holder(name).map(|(owner, fence)| format!("{owner}:{fence}"))
    }

    pub(crate) fn listener(&self, owner: OwnerId) -> Listener {
        Listener::start(&self.server, owner.client())
    }

    /// A lock that has run out, with two clients that wait for it in this order, and listen.
    #[cfg(target_os = "linux")]
    fn with_two_waiters(&self) -> (Listener, Listener) {
        let ears = (self.listener(FIRST), self.listener(SECOND));
        self.take_as("job", HOLDER, 1);
        assert_eq!(ahead(&self.ask(wait("job", FIRST, 2 * SECOND_US))), 0);
        assert_eq!(ahead(&self.ask(wait("job", SECOND, SECOND_US))), 1);
        self.server.step_clock(2).unwrap();
        ears
    }
}

#[test]
fn a_release_gives_the_lock_to_the_first_waiter_and_says_which_request_that_answers() {
    let subject = VotingServer::start();
    let mut first = subject.listener(FIRST);
    let token = subject.take_as("job", HOLDER, 30_000);
    let clock_us = now_us();
    subject.ask(wait_by(clock_us - 9, "job", FIRST, 0));
    let again = operation(
        "job",
        FIRST,
        Action::AcquireOrWait { ttl_ms: TTL_MS, proposal: clock_us, ticket: clock_us - 9 },
    );
    assert_eq!(ahead(&subject.ask(again)), 0);
    assert_eq!(subject.ask(release("job", HOLDER)), Reply::Released);
    let notification = first.hand_over();
    let (owner, fence) = subject.holder("job").unwrap();
    assert_eq!(owner, FIRST);
    assert!(fence > token);
    let (name, member) = (LeaseName::new("job").unwrap(), subject.voter.as_str().into());
    assert_eq!(notification, HandOver { name, owner: FIRST, proposal: clock_us, fence, member });
    assert!((GIVEN_MS / 2..=GIVEN_MS).contains(&subject.left_ms("job")));
    assert!(is_held(&subject.ask(acquire("job", SECOND, 5_000))));
    assert!(first.hears_nothing());
}

#[test]
#[cfg(target_os = "linux")]
fn a_lock_that_ran_out_goes_to_the_first_waiter_when_anybody_asks() {
    let subject = VotingServer::with_still_clock(leasehold_test_servers::ServerOptions::default());
    let (mut first, mut second) = subject.with_two_waiters();
    let given = subject.ask(acquire("job", THIRD, 5_000));
    assert!(matches!(given, Reply::Held { left_ms: 5_000..=GIVEN_MS }), "{given:?}");
    let notification = first.hand_over();
    assert_eq!(subject.holder("job"), Some((FIRST, notification.fence)));
    assert_eq!(
        subject.ask(operation("job", FIRST, Action::Validate)),
        Reply::Granted { fence: notification.fence }
    );
    assert!(second.hears_nothing());
}

#[test]
#[cfg(target_os = "linux")]
fn who_has_waited_longer_than_the_whole_queue_takes_a_free_lock() {
    let subject = VotingServer::with_still_clock(leasehold_test_servers::ServerOptions::default());
    let (mut first, _second) = subject.with_two_waiters();
    assert!(is_granted(&subject.ask(wait("job", THIRD, 9 * SECOND_US))));
    assert!(first.hears_nothing());
    assert_eq!(ahead(&subject.ask(wait("job", FIRST, 2 * SECOND_US))), 0, "the queue is kept");
}

/// Two waiters have the lock on one server each. The older one's subscription here is dead, so it gets no hand-over.
#[test]
#[cfg(target_os = "linux")]
fn after_a_tie_the_lock_is_kept_for_an_older_waiter_that_does_not_listen() {
    let subject = VotingServer::with_still_clock(leasehold_test_servers::ServerOptions::default());
    let mut second = subject.listener(SECOND);
    let again = OwnerId::of(SECOND.client(), 8);
    for name in ["asks", "gone"] {
        subject.take_as(name, SECOND, TTL_MS);
        assert_eq!(ahead(&subject.ask(wait(name, FIRST, 2 * SECOND_US))), 0);
        assert_eq!(ahead(&subject.ask(wait(name, again, SECOND_US))), 1);
        assert_eq!(subject.ask(release(name, SECOND)), Reply::Released);
        assert!(!is_granted(&subject.ask(wait(name, again, SECOND_US))));
    }
    assert!(second.hears_nothing());
    assert!(is_granted(&subject.ask(wait("asks", FIRST, 2 * SECOND_US))));
    subject.server.step_clock(151).unwrap();
    assert!(is_granted(&subject.ask(wait("gone", again, SECOND_US))), "it is kept only for 150 ms");
}

#[test]
fn a_queue_is_bounded() {
    let subject = VotingServer::start();
    subject.take_as("job", HOLDER, 30_000);
    let now_us = now_us();
    let waiter = |number: u64| {
        let owner = OwnerId::of(ClientId::new(1_000 + number), 0);
        operation(
            "job",
            owner,
            Action::AcquireOrWait { ttl_ms: 30_000, proposal: now_us, ticket: now_us + number },
        )
    };
    let everybody: Vec<Operation> = (0..u64::from(QUEUE_LEN_MAX)).map(waiter).collect();
    for batch in everybody.chunks(64) {
        let BatchReply::Done { replies, .. } = subject.run(batch).unwrap() else { panic!("nothing ran") };
        assert!(replies.iter().all(|reply| matches!(reply, Reply::Waiting { .. })), "{replies:?}");
    }
    assert_eq!(ahead(&subject.ask(waiter(5_000))), QUEUE_LEN_MAX, "the last is told that it waits");
    assert_eq!(
        ahead(&subject.ask(wait("job", FIRST, 30 * SECOND_US))),
        0,
        "who has waited longer gets a place"
    );
    assert_eq!(crate::library::waiters(&subject.server, "job"), QUEUE_LEN_MAX);
}

/// A restore by the holder, whose lock is missing on this server.
fn renew(name: &str, ttl_ms: u32) -> Operation {
    operation(name, HOLDER, Action::Restore { ttl_ms, fence: FencingToken::new(5) })
}

#[test]
fn a_holder_that_found_another_lock_gets_it_before_any_waiter_and_not_before_it_is_free() {
    let server = VotingServer::start();
    let mut second = server.listener(SECOND);
    let token = server.take_as("job", FIRST, TTL_MS);
    assert_eq!(ahead(&server.ask(wait("job", SECOND, 60 * SECOND_US))), 0);
    assert!(is_held(&server.ask(renew("job", TTL_MS / 2))));
    assert_eq!(server.value("job"), Some(format!("{FIRST}:{token}")));
    assert!(server.left_ms("job") > GIVEN_MS, "the claim shortens nothing");

    server.ask(release("job", FIRST));
    assert_eq!(server.value("job"), Some(format!("{HOLDER}:5")));
    assert!(server.left_ms("job") <= GIVEN_MS, "no longer than the renewal asked for");
    assert!(second.hears_nothing());
    server.ask(release("job", HOLDER));
    assert_eq!(second.hand_over().owner, SECOND);
}

#[test]
#[cfg(target_os = "linux")]
fn a_claim_leaves_a_free_lock_to_a_caller_and_ends_with_its_owners_release() {
    let server = VotingServer::with_still_clock(leasehold_test_servers::ServerOptions::default());
    for name in ["expired", "released"] {
        server.take_as(name, FIRST, 1);
        assert!(is_held(&server.ask(renew(name, TTL_MS))));
        server.server.step_clock(2).unwrap();
    }
    server.ask(release("released", HOLDER));
    for (name, lock) in [("expired", Some(format!("{HOLDER}:5"))), ("released", None)] {
        server.take_as(name, SECOND, TTL_MS);
        server.ask(release(name, SECOND));
        assert_eq!(server.value(name), lock);
    }
}
