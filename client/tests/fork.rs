//! Tests processes that are forked from a process with a client.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod common;

use std::os::unix::process::ExitStatusExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{self, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{env, io};

use leasehold::{
    AcquireError, AttemptReport, Client, ClientBuilder, ConnectError, EndpointState, Lease, LossReason,
    Observer, ReauthenticateError, ReleaseError, RenewError, ValidateError,
};
use leasehold_test_servers::{RedisServers, Server};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::prelude::*;

/// A fork that takes this many seconds hangs.
const HANGS_S: u32 = 20;

/// Runs `work` in a fork of this process. Returns its process id.
fn fork(work: impl FnOnce()) -> libc::pid_t {
    #[expect(
        unsafe_code,
        reason = "the child goes on with the one thread it has, and never returns to the test"
    )]
    let process = unsafe { libc::fork() };
    assert!(process >= 0, "no process is to be had");
    if process == 0 {
        drop(catch_unwind(AssertUnwindSafe(work)));
        process::abort();
    }
    process
}

/// Waits until a process has ended by itself.
fn wait(process: libc::pid_t) -> ExitStatus {
    let mut status = 0;
    #[expect(unsafe_code, reason = "the status is this function's own, and the process its caller's child")]
    let ended = unsafe { libc::waitpid(process, &raw mut status, 0) };
    assert_eq!(ended, process);
    ExitStatus::from_raw(status)
}

/// Runs `work` in a fork, which must then exit. If it hangs for `limit_s`, it ends with SIGALRM.
fn in_fork(limit_s: u32, work: impl FnOnce()) {
    let status = wait(fork(|| {
        #[expect(unsafe_code, reason = "the call only sets a timer")]
        let _ = unsafe { libc::alarm(limit_s) };
        work();
        process::exit(0);
    }));
    assert!(status.success(), "a fork ended with {status}");
}

/// Plays each round in a process that has never had a client, because some locks are taken only once.
/// `FORK_ROUNDS` replaces their number.
///
/// For that, this program runs `test` again, alone: a fork would inherit the locks of other tests' threads.
fn play(test: &str, rounds: u32, round: fn(ClientBuilder)) {
    if let Ok(urls) = env::var("FORK_URLS") {
        let builder = Client::builder().endpoints(urls.split(',')).request_timeout(common::REQUEST_TIMEOUT);
        let builder = builder.connect_timeout(Duration::from_secs(10));
        for number in 1..=env::var("FORK_ROUNDS").map_or(rounds, |rounds| rounds.parse().unwrap()) {
            eprintln!("round {number}");
            in_fork(2 * HANGS_S, || round(builder.clone()));
        }
        return;
    }
    let servers = runtime().block_on(common::servers());
    let mut again = Command::new(env::current_exe().unwrap());
    again
        .args(["--exact", test, "--nocapture", "--test-threads=1"])
        .env("FORK_URLS", servers.urls().join(","));
    let output = again.stdout(Stdio::null()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.contains("round 1\n"), "{errors}");
}

/// Connects, and acquires a name that no other process has.
fn acquire(builder: ClientBuilder) -> (Client, Lease) {
    runtime().block_on(async {
        let client = builder.connect().await.unwrap();
        let lease = client.lease(format!("job:{}", process::id())).acquire().await.unwrap();
        (client, lease)
    })
}

/// Uses a new client from its start to its end.
fn work(builder: ClientBuilder) {
    let (client, lease) = acquire(builder);
    runtime().block_on(async {
        lease.release().await.unwrap();
        client.shutdown(Duration::from_secs(1)).await;
    });
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// Connects, tries to acquire the lease, and writes the result to the first server.
fn compete(servers: &RedisServers, number: u32) {
    runtime().block_on(async {
        let client = common::builder(servers).connect().await.unwrap();
        let outcome = client.lease("job").ttl(Duration::from_secs(30)).try_acquire().await;
        let word = match &outcome {
            Ok(lease) => format!("token {}", lease.fencing_token()),
            Err(AcquireError::Held { .. }) => "held".to_owned(),
            Err(error) => error.to_string(),
        };
        let said = servers.servers()[0].command(&["SET", &format!("outcome:{number}"), &word]);
        std::mem::forget((outcome, said));
    });
}

#[test]
fn of_two_forks_of_a_client_one_gets_the_lease() {
    let servers = runtime().block_on(async {
        let (servers, client) = common::connected().await;
        client.lease("job").acquire().await.unwrap().release().await.unwrap();
        servers
    });
    let forks = [0, 1].map(|number| fork(|| compete(&servers, number)));
    forks.into_iter().for_each(|fork| _ = wait(fork));
    let outcome = |number: u32| {
        let reply = servers.servers()[0].command(&["GET", &format!("outcome:{number}")]).unwrap();
        reply.text().unwrap_or("nothing").to_owned()
    };
    let mut outcomes = [outcome(0), outcome(1)];
    outcomes.sort();
    assert!(outcomes[0] == "held" && outcomes[1].starts_with("token "), "{outcomes:?}");
}

#[test]
fn a_client_made_before_the_fork_says_so_at_once() {
    let (servers, client, lease) = runtime().block_on(async {
        let (servers, client) = common::connected().await;
        let lease = client.lease("job").acquire().await.unwrap();
        (servers, client, lease)
    });
    let report = |outcome: &str| servers.servers()[0].command(&["SET", "outcome", outcome]).unwrap();
    wait(fork(|| {
        runtime().block_on(async {
            let used = async {
                let refused = client.lease("other").acquire().await;
                assert!(matches!(refused, Err(AcquireError::Forked)), "{refused:?}");
                let daily = client.lease("other").min_interval(Duration::from_secs(86_400)).acquire().await;
                assert!(matches!(daily, Err(AcquireError::Forked)), "{daily:?}");
                assert!(matches!(lease.renew().await, Err(RenewError::Forked { .. })));
                assert!(matches!(lease.validate().await, Err(ValidateError::Forked { .. })));
                let voting = client.wait_until_all_vote(Duration::from_secs(60)).await;
                assert!(matches!(voting, Err(ConnectError::Forked)), "{voting:?}");
                let connected = client.connected(Duration::from_secs(60)).await;
                assert!(matches!(connected, Err(ConnectError::Forked)), "{connected:?}");
                assert!(matches!(client.holder("job").await, Err(leasehold::HolderError::Forked)));
                let logged_in = client.reauthenticate().await;
                assert!(matches!(logged_in, Err(ReauthenticateError::Forked)), "{logged_in:?}");
                assert!(!lease.is_valid() && lease.valid_until() <= Instant::now());
                assert!(lease.cancellation_token().is_cancelled());
                assert_eq!(lease.lost().await, LossReason::Expired);
                lease.expiring_soon().await;
                assert!(matches!(lease.release().await, Err(ReleaseError::Forked { .. })));
                assert!(client.shutdown(Duration::from_secs(60)).await.is_empty());
            };
            let used = tokio::time::timeout(Duration::from_secs(5), used).await;
            report(if used.is_ok() { "told at once" } else { "it hangs" });
        });
    }));
    let outcome = servers.servers()[0].command(&["GET", "outcome"]).unwrap();
    assert_eq!(outcome.text(), Some("told at once"));
}

#[test]
fn a_fork_that_exits_neither_waits_nor_releases_its_parents_lease() {
    let (servers, _client, lease) = runtime().block_on(async {
        let (servers, client) = common::connected().await;
        let lease = client.lease("job").acquire().await.unwrap();
        common::eventually("all have the lock", || common::is_locked_everywhere(&servers, "job")).await;
        (servers, client, lease)
    });
    let mut lease = Some(lease);
    let exit_time = |_| {
        let begun = Instant::now();
        wait(fork(|| {
            drop(lease.take());
            process::exit(0);
        }));
        begun.elapsed()
    };
    // A wait for the parent's thread would take 250 ms each time.
    let fastest = (0..5).map(exit_time).min().unwrap();
    assert!(fastest < Duration::from_millis(250), "{fastest:?}");
    assert!(common::is_locked_everywhere(&servers, "job") && lease.unwrap().is_valid());
}

#[test]
fn a_fork_that_drops_a_client_leaves_its_parents_connections_alone() {
    let (servers, client) = runtime().block_on(common::connected());
    let connections = || {
        let of = |server: &Server| {
            let list = server.ask("CLIENT LIST").unwrap();
            let own = list
                .lines()
                .filter(|line| ["cmd=fcall", "cmd=set", "cmd=info"].iter().any(|last| line.contains(last)));
            own.map(|line| line.split(' ').next().unwrap().to_owned()).collect::<Vec<_>>()
        };
        servers.servers().each_ref().map(of)
    };
    let before = connections();
    let mut client = Some(client);
    in_fork(HANGS_S, || {
        let client = client.take().unwrap();
        runtime().block_on(async {
            client.lease("job").acquire().await.unwrap_err();
            client.shutdown(Duration::ZERO).await;
        });
    });
    runtime().block_on(async {
        let lease = client.as_ref().unwrap().lease("job").try_acquire().await.unwrap();
        common::eventually("all have the lock", || common::is_locked_everywhere(&servers, "job")).await;
        assert!(before.iter().all(|ids| !ids.is_empty()));
        assert!(connections().iter().zip(&before).all(|(now, before)| now.last() == before.last()));
        lease.release().await.unwrap();
    });
}

#[test]
fn a_fork_just_after_a_grant_connects() {
    play("a_fork_just_after_a_grant_connects", 5, |builder| {
        let (client, _held) = acquire(builder.clone());
        in_fork(HANGS_S, || work(builder.clone()));
        // A grant wakes the watchdog if it ends before all others.
        for ttl_ms in (20..50).rev().map(|tenths| tenths * 100) {
            let request =
                client.lease(format!("job:{}:{ttl_ms}", process::id())).ttl(Duration::from_millis(ttl_ms));
            let _held = runtime().block_on(request.wait(Duration::from_secs(10)).acquire()).unwrap();
            in_fork(HANGS_S, || runtime().block_on(async { drop(builder.clone().connect_lazy().unwrap()) }));
        }
    });
}

#[test]
fn a_fork_connects_while_its_parent_does() {
    play("a_fork_connects_while_its_parent_does", 60, |builder| {
        let _connecting = runtime().block_on(async { builder.clone().connect_lazy().unwrap() });
        in_fork(HANGS_S, || work(builder));
    });
}

/// Stands for the lock of the standard output.
static OUTPUT: Mutex<()> = Mutex::new(());

/// An observer, and a subscriber's output, that write slowly. They say when they begin.
#[derive(Clone)]
struct Slow(mpsc::Sender<()>);

impl Slow {
    fn print(&self) {
        let _output = OUTPUT.lock().unwrap();
        if self.0.send(()).is_ok() {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Observer for Slow {
    fn on_attempt(&self, _: &AttemptReport) {
        self.print();
    }
}

impl io::Write for Slow {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.print();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Forks as soon as a thread of the client holds [`OUTPUT`].
fn fork_while_printing(printing: mpsc::Receiver<()>) {
    printing.recv().unwrap();
    drop(printing);
    let begun = Instant::now();
    // On a busy machine, the fork may have waited in vain.
    in_fork(HANGS_S, || assert!(OUTPUT.try_lock().is_ok() || begun.elapsed() >= Duration::from_millis(250)));
}

#[test]
fn a_fork_inherits_no_lock_from_the_observer() {
    play("a_fork_inherits_no_lock_from_the_observer", 3, |builder| {
        let (sender, printing) = mpsc::channel();
        let _held = acquire(builder.observer(Arc::new(Slow(sender))));
        fork_while_printing(printing);
    });
}

#[test]
fn a_fork_inherits_no_lock_from_the_log() {
    play("a_fork_inherits_no_lock_from_the_log", 3, |builder| {
        let (sender, printing) = mpsc::channel();
        tracing_subscriber::fmt().with_writer(move || Slow(sender.clone())).init();
        let _held = acquire(builder);
        fork_while_printing(printing);
    });
}

#[test]
fn a_fork_logs_although_its_parent_was_registering_a_log_line() {
    play("a_fork_logs_although_its_parent_was_registering_a_log_line", 1, |builder| {
        static LAST_WRITER: AtomicU32 = AtomicU32::new(0);
        let (called, was_called) = mpsc::channel();
        // `tracing` holds a lock while it asks about a new line.
        let filter = filter_fn(move |line| {
            if line.target() == "stuck" {
                hang(&called);
            }
            *line.level() <= tracing::Level::INFO
        });
        let writer = || {
            LAST_WRITER.store(process::id(), Ordering::Relaxed);
            io::sink()
        };
        tracing_subscriber::fmt().with_writer(writer).finish().with(filter).init();
        let _held = acquire(builder.clone());
        std::thread::spawn(|| tracing::info!(target: "stuck", "never written"));
        was_called.recv().unwrap();
        in_fork(HANGS_S, || {
            work(builder);
            assert_eq!(LAST_WRITER.load(Ordering::Relaxed), process::id());
        });
    });
}

#[test]
fn a_fork_reads_a_client_and_a_lease_that_its_parent_was_using() {
    play("a_fork_reads_a_client_and_a_lease_that_its_parent_was_using", 5, |builder| {
        let (client, lease) = acquire(builder);
        let (token, ttl) = (lease.fencing_token(), lease.ttl());
        let (started, has_started) = mpsc::channel();
        let used = lease.handle();
        std::thread::spawn(move || {
            started.send(()).unwrap();
            loop {
                std::hint::black_box(used.votes());
            }
        });
        has_started.recv().unwrap();
        in_fork(HANGS_S, || {
            assert_eq!((lease.fencing_token(), lease.ttl(), lease.generation()), (token, ttl, 0));
            assert_eq!((lease.remaining(), lease.votes(), lease.revocation()), (Duration::ZERO, 0, None));
            assert!(lease.valid_until() <= Instant::now() && lease.cancellation_token().is_cancelled());
            lease.heartbeat();
            runtime().block_on(async { tokio::join!(lease.lost(), lease.expiring_soon()) });
            let is_unreachable = |state| matches!(state, EndpointState::Unreachable { .. });
            assert!(client.endpoints().into_iter().all(|endpoint| is_unreachable(endpoint.state)));
            println!("{lease:?} {client:?} {}", client.metrics());
            drop((lease, client));
        });
    });
}

/// Says that it was called, and never returns.
fn hang(called: &mpsc::Sender<()>) {
    called.send(()).unwrap();
    loop {
        std::thread::park();
    }
}

struct Stuck(mpsc::Sender<()>);

impl Observer for Stuck {
    fn on_attempt(&self, _: &AttemptReport) {
        hang(&self.0);
    }
}

#[test]
fn an_observer_that_hangs_does_not_stop_a_fork() {
    play("an_observer_that_hangs_does_not_stop_a_fork", 1, |builder| {
        let (called, was_called) = mpsc::channel();
        let _held = acquire(builder.clone().observer(Arc::new(Stuck(called))));
        was_called.recv().unwrap();
        in_fork(HANGS_S, || work(builder));
    });
}
