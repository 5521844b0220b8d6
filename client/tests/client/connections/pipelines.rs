//! Tests how calls are written and answered, on one endpoint without an engine.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use futures::future::{join, join_all};
use leasehold::internal::fuzzing::{BareEndpoint, Element};
use leasehold::{Client, admin};
use leasehold_proto::trouble::Kind;
use leasehold_proto::wire::call::{CallError, Connection};
use leasehold_proto::wire::operation::{Action, Operation};
use leasehold_proto::{LeaseName, OwnerId};
use leasehold_test_servers::{Data, Server, wait_until};
use socket2::SockRef;
use tempfile::TempDir;

use super::tls::Authority;
use crate::common;

/// A timeout that no test reaches.
const LONG_MS: u32 = 60_000;

/// A server that listens with and without TLS, and one endpoint on it.
struct Subject {
    server: Server,
    endpoint: BareEndpoint,
    _files: TempDir,
}

impl Subject {
    async fn start(is_encrypted: bool) -> Self {
        Self::behind(is_encrypted, |port| port).await
    }

    /// `relay` gets the server's port, and returns the one to connect to.
    async fn behind(is_encrypted: bool, relay: fn(u16) -> u16) -> Self {
        let authority = Authority::new("ours");
        let (files, options) = authority.server_options("127.0.0.1", false);
        let server = Server::start(options).unwrap();
        let builder = match server.tls_port().filter(|_| is_encrypted) {
            Some(port) => Client::builder()
                .endpoints([format!("rediss://127.0.0.1:{}", relay(port))])
                .tls(authority.tls()),
            None => Client::builder().endpoints([format!("redis://127.0.0.1:{}", relay(server.port()))]),
        };
        let endpoint = BareEndpoint::connect(&builder.connect_timeout(Duration::from_secs(20))).unwrap();
        let this = Self { server, endpoint, _files: files };
        this.epoch_after(0).await;
        this
    }

    async fn call(&self, words: &[&str]) -> Result<Element, CallError> {
        self.endpoint.call(&[words], LONG_MS).await
    }

    /// Waits for a connection that is newer than the one with this epoch.
    async fn epoch_after(&self, last: u64) -> u64 {
        let epoch = || match self.endpoint.connection() {
            Connection::Up { epoch } => epoch,
            _ => 0,
        };
        common::eventually("a new connection", || epoch() > last).await;
        epoch()
    }

    /// Makes 16 transactions of a megabyte at once. Each counts its own key up.
    async fn flood(&self, round: usize, timeout_ms: u32) -> Vec<Result<Element, CallError>> {
        let padding = "x".repeat(1 << 20);
        let transaction = async |number| {
            let key = format!("ran:{round}:{number}");
            self.endpoint
                .call(&[&["MULTI"], &["EXISTS", &padding], &["INCR", &key], &["EXEC"]], timeout_ms)
                .await
        };
        join_all((0..16).map(transaction)).await
    }

    fn statistic(&self, section: &str, name: &str) -> u64 {
        let info = self.server.ask(&format!("INFO {section}")).unwrap();
        let value = info.split_once(name).and_then(|(_, rest)| rest.split([',', '\r']).next());
        value.map_or(0, |value| value.parse().unwrap())
    }
}

fn text(text: &str) -> Element {
    Element::Text(text.to_owned())
}

fn is_timed_out<T>(reply: &Result<T, CallError>) -> bool {
    matches!(reply, Err(CallError::Unknown(trouble)) if matches!(trouble.kind, Kind::Slow | Kind::Unanswered))
}

fn acquire() -> [Operation; 1] {
    let action = Action::Acquire { ttl_ms: 1_000, proposal: 1 };
    [Operation { name: LeaseName::from_key("job").unwrap(), owner: OwnerId::new(1), action }]
}

/// Forwards one connection, and writes each byte of the replies on its own.
fn bytewise(port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own_port = listener.local_addr().unwrap().port();
    thread::spawn(move || -> io::Result<()> {
        let (mut client, mut server) = (listener.accept()?.0, TcpStream::connect(("127.0.0.1", port))?);
        client.set_nodelay(true)?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        let mut byte = [0];
        loop {
            server.read_exact(&mut byte)?;
            client.write_all(&byte)?;
            // Lets the client read. Yielding would cost a time slice of every busy process, for each byte.
            thread::sleep(Duration::from_micros(50));
        }
    });
    own_port
}

#[tokio::test]
async fn calls_are_written_once_and_in_order() {
    for is_encrypted in [false, true] {
        let subject = Subject::start(is_encrypted).await;
        let replies = join_all((0..30).map(|_| subject.call(&["INCR", "count"]))).await;
        assert_eq!(replies, (1..=30).map(|count| Ok(Element::Int(count))).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn replies_may_be_split_at_any_byte() {
    for is_encrypted in [false, true] {
        let subject = Subject::behind(is_encrypted, bytewise).await;
        let script = r"return {-12, 'a\r\nb', {false, {}, '\255'}, redis.status_reply('fine')}";
        let inner = vec![Element::Null, Element::Array(Vec::new()), Element::Bytes(vec![255])];
        let wanted =
            Element::Array(vec![Element::Int(-12), text("a\r\nb"), Element::Array(inner), text("fine")]);
        let commands: [&[&str]; 3] = [
            &["EVAL", script, "0"],
            &["EVAL", "return {1, redis.error_reply('BUSY inside'), 2}", "0"],
            &["PING"],
        ];
        for _ in 0..20 {
            let replies = join_all(commands.map(|words| subject.call(words))).await;
            assert_eq!(
                replies,
                [Ok(wanted.clone()), Err(CallError::refusal("BUSY inside")), Ok(text("PONG"))]
            );
        }
    }
}

#[tokio::test]
async fn while_a_peer_does_not_read_late_calls_are_finished_or_never_written() {
    for is_encrypted in [false, true] {
        let subject = Subject::start(is_encrypted).await;
        let id = subject.call(&["CLIENT", "ID"]).await;
        subject.server.pause().unwrap();
        // More than any kernel buffers.
        let mut replies = Vec::new();
        for round in 0..8 {
            replies.extend(subject.flood(round, if round == 0 { 2_000 } else { 100 }).await);
        }
        let refused = replies.iter().filter(|reply| matches!(reply, Err(CallError::Refused(_)))).count();
        let late = replies.iter().filter(|reply| is_timed_out(reply)).count();
        assert!(
            late >= 8 * 7 && refused > 0 && late + refused == replies.len(),
            "{late} late, {refused} refused"
        );

        // This call waits between late ones, and behind one that is written in part.
        let late = async || subject.endpoint.call(&[&["INCR", "ran:late"]], 50).await;
        let resume = async {
            assert!(is_timed_out(&late().await));
            subject.server.resume().unwrap();
        };
        let (first, patient, ()) = tokio::join!(biased; late(), subject.call(&["ECHO", "mine"]), resume);
        assert_eq!((is_timed_out(&first), patient), (true, Ok(text("mine"))));

        assert_eq!(subject.call(&["CLIENT", "ID"]).await, id);
        assert_eq!(subject.call(&["GET", "ran:0:0"]).await, Ok(text("1")));
        assert_eq!(subject.call(&["EXISTS", "ran:7:0", "ran:late"]).await, Ok(Element::Int(0)));
        let [begun, ended] =
            ["multi", "exec"].map(|name| subject.statistic("commandstats", &format!("_{name}:calls=")));
        assert_eq!(begun, ended);
    }
}

#[tokio::test]
async fn unwritten_calls_end_with_their_connection() {
    for is_encrypted in [false, true] {
        let mut subject = Subject::start(is_encrypted).await;
        subject.server.pause().unwrap();
        for round in 0..4 {
            subject.flood(round, 100).await;
        }
        let Subject { server, endpoint, .. } = &mut subject;
        let restart = async { server.restart(Data::Discard).unwrap() };
        let (reply, ()) = join(endpoint.call(&[&["INCR", "ran"]], LONG_MS), restart).await;
        assert!(matches!(reply, Err(CallError::Unknown(_))) && !is_timed_out(&reply), "{reply:?}");
        subject.epoch_after(1).await;
        assert_eq!(subject.call(&["DBSIZE"]).await, Ok(Element::Int(0)));
    }
}

#[tokio::test]
async fn a_silent_connection_ends_when_it_is_full_of_late_calls() {
    let subject = Subject::start(false).await;
    subject.server.pause().unwrap();
    let replies = join_all((0..20_000).map(|_| subject.endpoint.call(&[&["PING"]], 3_000))).await;
    assert!(replies.iter().any(|reply| matches!(reply, Err(CallError::Refused(_)))));
    assert_ne!(subject.endpoint.connection(), Connection::Up { epoch: 1 });
}

#[tokio::test]
async fn the_end_of_a_connection_is_known_before_its_calls_fail() {
    let subject = Subject::start(false).await;
    let behind = async { (subject.call(&["PING"]).await, subject.endpoint.connection()) };
    let (_, (reply, state)) = join(subject.call(&["QUIT"]), behind).await;
    assert!(reply.is_err() && state != Connection::Up { epoch: 1 }, "{reply:?} while {state:?}");
}

#[tokio::test]
async fn a_batch_and_its_retry_at_a_full_server_stay_on_their_connection() {
    let subject = Subject::start(false).await;
    admin::declare_new(Client::builder().endpoints([subject.server.url()])).await.unwrap();
    subject.server.ask("CONFIG SET maxmemory 1").unwrap();
    subject.server.ask("CONFIG RESETSTAT").unwrap();
    let calls = || subject.statistic("commandstats", "cmdstat_fcall:calls=");
    let batch = acquire();
    subject.endpoint.run(1, &batch, LONG_MS).await.unwrap();
    assert_eq!(subject.statistic("errorstats", "errorstat_OOM:count="), 1);
    let calls_before = calls();

    // The connection ends right behind the refusal.
    let (reply, _) = join(subject.endpoint.run(1, &batch, LONG_MS), subject.call(&["QUIT"])).await;
    assert!(matches!(reply, Err(CallError::Unknown(_))), "{reply:?}");
    subject.epoch_after(1).await;
    subject.endpoint.run(1, &batch, LONG_MS).await.unwrap_err();
    subject.call(&["PING"]).await.unwrap();
    assert_eq!(subject.statistic("errorstats", "errorstat_OOM:count="), 2);
    assert!(calls() < 2 * calls_before);
}

#[tokio::test]
async fn a_reply_that_cannot_be_read_ends_its_connection() {
    let subject = Subject::start(false).await;
    subject.call(&["SETRANGE", "large", "40000000", "x"]).await.unwrap();
    let cases: [(&[&str], &str); 4] = [
        (&["GET", "large"], "its reply needs more than 32 MiB"),
        (&["EVAL", "return {{{{{{{{{1}}}}}}}}}", "0"], "its reply has more than 8 arrays inside each other"),
        (&["EVAL", "return redis.status_reply(string.rep('x', 20000))", "0"], "a line of more than 16 KiB"),
        (&["HELLO", "3"], "its reply is not in the Redis protocol"),
    ];
    let mut epoch = 1;
    for (words, problem) in cases {
        let reply = subject.call(words).await;
        let Err(CallError::Unknown(trouble)) = reply else { panic!("{words:?}: {reply:?}") };
        assert!(trouble.to_string().contains(problem), "{trouble}");
        epoch = subject.epoch_after(epoch).await;
    }
    // This command has two replies, and the second must not pass for the next call's.
    subject.call(&["SUBSCRIBE", "one", "two"]).await.unwrap();
    subject.epoch_after(epoch).await;
    assert_eq!(subject.call(&["PING"]).await, Ok(text("PONG")));
}

/// Whether this process has a connection to this port that its exit would reset.
fn resets(port: u16) -> bool {
    let files = std::fs::read_dir("/dev/fd").unwrap().flatten();
    files.filter_map(|file| file.file_name().to_str()?.parse().ok()).any(|number| {
        #[expect(
            unsafe_code,
            reason = "the number is not negative. If it was closed, reading an option just fails"
        )]
        let file = unsafe { BorrowedFd::borrow_raw(number) };
        let socket = SockRef::from(&file);
        let peer = socket.peer_addr().ok().and_then(|peer| peer.as_socket());
        peer.is_some_and(|peer| peer.port() == port) && socket.linger().ok() == Some(Some(Duration::ZERO))
    })
}

#[tokio::test]
async fn a_late_request_for_a_lock_arms_the_reset_and_its_reply_disarms_it() {
    for is_encrypted in [false, true] {
        let subject = Subject::start(is_encrypted).await;
        let port =
            subject.server.tls_port().filter(|_| is_encrypted).unwrap_or_else(|| subject.server.port());
        subject.server.pause().unwrap();
        assert!(is_timed_out(&subject.endpoint.run(1, &[], 100).await));
        assert!(!resets(port));
        assert!(is_timed_out(&subject.endpoint.run(1, &acquire(), 1_000).await));
        assert!(resets(port));
        subject.server.resume().unwrap();
        assert_eq!(subject.call(&["PING"]).await, Ok(text("PONG")));
        assert!(!resets(port));
    }
}

/// A signal interrupts the wait for sockets as SIGSTOP does, so the runtime then finds only its timers due.
#[tokio::test]
async fn after_a_pause_a_reply_is_read_before_its_call_times_out() {
    static IS_PAUSED: AtomicBool = AtomicBool::new(false);
    extern "C" fn pause(_: libc::c_int) {
        IS_PAUSED.store(true, Ordering::SeqCst);
        while IS_PAUSED.load(Ordering::SeqCst) {
            thread::sleep(Duration::from_millis(1));
        }
    }
    #[expect(
        unsafe_code,
        reason = "the handler only uses an atomic and sleeps, and no other test has this signal"
    )]
    let own_thread = unsafe {
        libc::signal(libc::SIGUSR2, pause as extern "C" fn(_) as libc::sighandler_t);
        libc::pthread_self()
    };
    let subject = Subject::start(false).await;
    let port = subject.server.port();
    let other = thread::spawn(move || {
        let mut server = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let mut ask = |command: &str| {
            let mut reply = [0; 4_096];
            server.write_all(format!("{command}\r\n").as_bytes()).unwrap();
            let len = server.read(&mut reply).unwrap();
            String::from_utf8_lossy(&reply[..len]).into_owned()
        };
        wait_until("the call has arrived", || ask("INFO clients").contains("blocked_clients:1")).unwrap();
        let is_late_at = Instant::now() + Duration::from_millis(2_100);
        #[expect(unsafe_code, reason = "the thread is still waiting for its call")]
        let _ = unsafe { libc::pthread_kill(own_thread, libc::SIGUSR2) };
        wait_until("the thread is paused", || IS_PAUSED.load(Ordering::SeqCst)).unwrap();
        ask("RPUSH list item");
        thread::sleep(is_late_at.saturating_duration_since(Instant::now()));
        IS_PAUSED.store(false, Ordering::SeqCst);
    });
    let reply = subject.endpoint.call(&[&["BLPOP", "list", "0"]], 2_000).await;
    other.join().unwrap();
    assert_eq!(reply, Ok(Element::Array(vec![text("list"), text("item")])));
}
