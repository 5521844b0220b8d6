//! Tests what a process leaves behind if it exits just after dropping a lease. Each test runs this program again.

use std::env;
use std::error::Error;
use std::io::{self, BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold::Client;
use leasehold_test_servers::RedisServers;

use crate::common;

const STATUS: i32 = 7;
const TTL: Duration = Duration::from_secs(30);
/// The limit that the documentation names.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// The child. It says when it has its lease, and begins to exit when its input is closed.
#[test]
fn child() {
    let Ok(ending) = env::var("ENDING") else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let failure: Result<(), Box<dyn Error>> = runtime.block_on(async {
        let builder = Client::builder().endpoints(env::var("URLS")?.split(','));
        let locks =
            common::connect(builder.connect_timeout(TTL).request_timeout(common::REQUEST_TIMEOUT)).await;
        let request = locks.lease("job").ttl(TTL).wait(TTL);
        let until_told = async || {
            println!("\nready");
            tokio::task::spawn_blocking(|| io::read_to_string(io::stdin())).await.unwrap().unwrap();
        };
        match &*ending {
            "dropped" => {
                let _lease = request.acquire().await?;
                until_told().await;
            }
            "held" => {
                std::mem::forget(request.acquire().await?);
                until_told().await;
            }
            "kept" => {
                let _lease = request.hold_at_least(TTL).acquire().await?;
                until_told().await;
            }
            "abandoned" => {
                let (sender, told) = tokio::sync::oneshot::channel();
                tokio::spawn(request.run(async |_| {
                    sender.send(()).unwrap();
                    std::future::pending::<()>().await;
                }));
                told.await?;
                until_told().await;
            }
            "waiting" => {
                tokio::spawn(request.acquire());
                until_told().await;
            }
            other => panic!("{other}"),
        }
        Err("as by `?`".into())
    });
    drop(runtime);
    std::process::exit(if failure.is_err() { STATUS } else { 0 });
}

/// Runs a child, calls `before_exit` when it is ready, and returns how long it then takes to exit.
async fn exit_time(ending: &str, urls: &[String], before_exit: impl AsyncFnOnce()) -> Duration {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "endings::exit::child", "--nocapture"])
        .env("ENDING", ending)
        .env("URLS", urls.join(","));
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let is_ready = lines.any(|line| line.unwrap() == "ready");
    before_exit().await;
    let begun = Instant::now();
    let output = child.wait_with_output().unwrap();
    let took = begun.elapsed();
    assert_eq!(
        (is_ready, output.status.code(), &*String::from_utf8_lossy(&output.stderr)),
        (true, Some(STATUS), "")
    );
    took
}

/// The fastest of a few runs, because a busy machine only adds time.
async fn is_ever_faster_than(limit: Duration, mut run: impl AsyncFnMut() -> Duration) -> bool {
    for _ in 0..5 {
        if run().await < limit {
            return true;
        }
    }
    false
}

async fn all_have_the_lock(servers: &RedisServers) {
    common::eventually("all servers have the lock", || common::is_locked_everywhere(servers, "job")).await;
}

fn resume(servers: &RedisServers) {
    servers.servers().iter().for_each(|server| server.resume().unwrap());
}

async fn pause_under_the_lease(servers: &RedisServers) {
    all_have_the_lock(servers).await;
    servers.servers().iter().for_each(|server| server.pause().unwrap());
}

#[tokio::test]
async fn a_lease_that_main_drops_is_free_when_the_process_has_exited() {
    let servers = common::servers().await;
    for _ in 0..5 {
        exit_time("dropped", &servers.urls(), async || all_have_the_lock(&servers).await).await;
        // The locks would last for longer than this waits.
        common::eventually("no lock is left", || common::no_locks(servers.servers())).await;
    }
}

#[tokio::test]
async fn a_caller_that_still_waits_leaves_the_queue() {
    let (servers, client) = common::connected().await;
    let _lease = client.lease("job").acquire().await.unwrap();
    all_have_the_lock(&servers).await;
    let queues =
        || servers.servers().iter().filter(|server| crate::library::waiters(server, "job") > 0).count();
    exit_time("waiting", &servers.urls(), async || common::eventually("it waits", || queues() >= 2).await)
        .await;
    let begun = Instant::now();
    common::eventually("it has left", || queues() == 0).await;
    assert!(begun.elapsed() < Duration::from_secs(10), "the queue has only expired");
}

#[tokio::test]
async fn servers_that_hang_delay_the_exit_by_a_quarter_of_a_second() {
    let run = async || {
        let servers = common::servers().await;
        let took =
            exit_time("dropped", &servers.urls(), async || pause_under_the_lease(&servers).await).await;
        assert!(took >= WAIT_MAX, "{took:?}");
        took
    };
    assert!(is_ever_faster_than(WAIT_MAX * 2, run).await);
}

#[tokio::test]
async fn leases_that_are_not_due_for_release_stay_and_delay_nothing() {
    for ending in ["held", "kept", "abandoned"] {
        let run = async || {
            let servers = common::servers().await;
            let took =
                exit_time(ending, &servers.urls(), async || pause_under_the_lease(&servers).await).await;
            resume(&servers);
            assert!(common::is_locked_everywhere(&servers, "job"), "{ending}");
            took
        };
        assert!(is_ever_faster_than(WAIT_MAX, run).await, "{ending}");
    }
}
