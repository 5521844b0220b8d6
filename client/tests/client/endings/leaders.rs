//! Tests that a leader under `Election::run` learns of a shutdown, finishes its step, and hands over at once.

use std::env;
use std::io::{self, BufRead as _, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, LeaseHandle, LossReason};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::common;

const TTL: Duration = Duration::from_secs(30);

/// An instance. Its steps are calls that would go on without their caller, and last until its input is closed.
#[tokio::test]
async fn child() {
    let Ok(urls) = env::var("LEADER_URLS") else { return };
    let builder = Client::builder().endpoints(urls.split(',')).ttl(TTL).connect_timeout(TTL);
    let locks = common::connect(builder.request_timeout(common::REQUEST_TIMEOUT)).await;
    let mut stop = signal(SignalKind::terminate()).unwrap();
    let relay = async |term: LeaseHandle| {
        while !term.is_shutting_down() {
            println!("\nsays: step begins");
            let call = tokio::task::spawn_blocking(|| io::read_to_string(io::stdin()));
            term.shutting_down().await;
            println!("says: told");
            call.await.unwrap().unwrap();
            println!("says: step ends, valid: {}", term.is_valid());
        }
    };
    let leader = tokio::spawn(locks.elect("relay").run(relay));
    stop.recv().await;
    let cut_off = locks.shutdown(TTL).await;
    println!("\nsays: {:?}, {cut_off:?}", leader.await.unwrap());
}

struct Instance {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Instance {
    fn start(urls: &[String]) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--exact", "endings::leaders::child", "--nocapture"])
            .env("LEADER_URLS", urls.join(","));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Self { lines: BufReader::new(process.stdout.take().unwrap()).lines(), process }
    }

    fn says(&mut self) -> String {
        self.lines.find_map(|line| line.unwrap().strip_prefix("says: ").map(str::to_owned)).unwrap()
    }

    fn terminate(&self) {
        let kill = format!("kill -TERM {}", self.process.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        drop((self.process.kill(), self.process.wait()));
    }
}

#[tokio::test]
async fn after_sigterm_the_step_ends_and_the_next_leader_begins_well_before_the_ttl() {
    let (servers, client) = common::connected().await;
    let leader = async || client.holder("relay").await.unwrap().unwrap().fencing_token;
    let waiting = || {
        servers.servers().iter().filter(|server| crate::library::waiters(server, "relay") > 0).count() >= 2
    };
    let mut old = Instance::start(&servers.urls());
    assert_eq!(old.says(), "step begins");
    let first = leader().await;
    let mut new = Instance::start(&servers.urls());
    common::eventually("the new instance waits", waiting).await;

    old.terminate();
    assert_eq!(old.says(), "told");
    // A release would be on its way by now.
    assert!(client.lease("relay").wait(Duration::from_millis(300)).acquire().await.unwrap_err().is_held());
    assert_eq!(leader().await, first);
    let ended = Instant::now();
    drop(old.process.stdin.take());
    assert_eq!([old.says(), old.says()], ["step ends, valid: true", "Ok(()), []"]);
    assert_eq!(new.says(), "step begins");
    assert!(ended.elapsed() < TTL / 3 && leader().await > first, "{:?}", ended.elapsed());

    let mut follower = Instance::start(&servers.urls());
    common::eventually("the third instance waits", waiting).await;
    follower.terminate();
    assert_eq!(follower.says(), "Err(the client is shut down), []");
}

async fn in_memory() -> Client {
    Client::builder().memory(&MemoryEndpoints::with_seed(3, 1).unwrap()).connect().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_holder_learns_of_a_shutdown_keeps_its_lease_and_gets_no_other() {
    let client = in_memory().await;
    let lease = client.lease("a").and("b").acquire().await.unwrap();
    let (told, cancelled) = (tokio::spawn(lease.shutting_down()), lease.cancellation_token());
    sleep(TTL).await;
    assert!(client.is_ready() && !told.is_finished() && !lease.is_shutting_down());
    let work = async {
        timeout(Duration::from_millis(1), told).await.unwrap().unwrap();
        assert!(lease.is_shutting_down() && !client.is_ready());
        assert!(matches!(client.lease("c").acquire().await, Err(AcquireError::Shutdown)));
        sleep(TTL).await;
        assert!(lease.is_valid() && !cancelled.is_cancelled());
        lease.release().await.unwrap();
    };
    assert_eq!(tokio::join!(client.shutdown(2 * TTL), work).0, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_shutdown_ends_with_the_lease() {
    let lease = in_memory().await.lease("job").max_hold(TTL).acquire().await.unwrap();
    lease.shutting_down().await;
    assert!(!lease.is_valid() && !lease.is_shutting_down());
}

#[tokio::test(start_paused = true)]
async fn work_that_outlasts_the_drain_may_have_taken_effect() {
    let client = in_memory().await;
    let work = tokio::spawn(client.lease("job").run(async |_| sleep(TTL).await));
    sleep(TTL / 2).await;
    assert_eq!(client.shutdown(Duration::from_secs(1)).await, ["job"]);
    let lost = work.await.unwrap().unwrap().into_result().unwrap_err();
    assert_eq!(lost.reason, LossReason::Released);
    assert!(
        ["may have taken effect", "shut down"].iter().all(|words| lost.to_string().contains(words)),
        "{lost}"
    );
}
