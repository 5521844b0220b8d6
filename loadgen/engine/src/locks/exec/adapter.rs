//! The other side of the protocol: an adapter for any built-in lock.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use loadgen_record::{Error, ReleaseOutcome};
use tokio::sync::mpsc;

use super::protocol::{Answer, Digits, Reason, Refused, Release, Released, Request, VERSION};
use crate::locks::{Client, Driver, Failure, Job, NotGranted, POLL, Setup};
use crate::probe::Probe;
use crate::servers::variable;
use crate::system::clock::now_ns;

/// The most lines that have been read, but not yet handled.
const LINES_MAX: usize = 1_024;

/// Answers the requests on standard input until it ends.
pub fn adapt(lock: Driver) -> Result<(), Error> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(answer_requests(lock))
}

async fn answer_requests(lock: Driver) -> Result<(), Error> {
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    std::thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.blocking_send(line)));
    let mut client = None;
    while let Some(line) = lines.recv().await {
        match serde_json::from_str(&line?)? {
            Request::Hello { node, servers, ttl_ms, .. } => {
                client = Some((lock.connect)(&setup(lock, node, servers, ttl_ms)).await?);
                let about = format!("{} in loadgen {}", lock.title, env!("CARGO_PKG_VERSION"));
                print(&Answer::Ready { version: VERSION, about: Some(about) });
            }
            Request::Clock => print(&Answer::Clock { now_ns: Digits(now_ns()) }),
            Request::Acquire { id, name, wait_ms, hold_us } => {
                let client = Arc::clone(client.as_ref().ok_or("the first request must be `hello`")?);
                let (wait, hold) = (Duration::from_millis(wait_ms), Duration::from_micros(hold_us));
                let job = Job { name, second_name: None, wait, hold, may_be_paused: true, stop: None };
                tokio::spawn(async move { print(&serve(&*client, id, &job).await) });
            }
        }
    }
    if let Some(client) = client {
        client.close().await;
    }
    Ok(())
}

fn setup(lock: Driver, node: u32, endpoints: Vec<String>, ttl_ms: u64) -> Setup {
    Setup {
        lock,
        node,
        endpoints,
        memory: None,
        own_servers: variable("LEASEHOLD_AUTO_CREATE").is_some_and(|value| value == "on"),
        topology: Default::default(),
        namespace: variable("LEASEHOLD_NAMESPACE"),
        ttl: Duration::from_millis(ttl_ms),
        poll: POLL,
        attempts_max: None,
        patience: Duration::MAX,
        probe: Probe::new(false),
    }
}

async fn serve(client: &dyn Client, id: u64, job: &Job) -> Answer {
    let call_ns = Digits(now_ns());
    match client.serve(job, &|_| {}).await {
        Ok(holding) => Answer::Released(Released {
            id,
            call_ns,
            granted_ns: Digits(holding.granted_ns),
            writes_ns: holding.writes_ns.into_iter().map(Digits).collect(),
            release_ns: Digits(holding.release_ns),
            released_ns: Digits(holding.released_ns),
            valid_until_ns: holding.valid_until_ns.map(Digits),
            lost_ns: holding.lost_ns.map(Digits),
            token: holding.token.map(Digits),
            release: Some(match holding.release {
                ReleaseOutcome::Clean => Release::Clean,
                ReleaseOutcome::Foreign => Release::Foreign,
                ReleaseOutcome::Unknown | ReleaseOutcome::NotCalled => Release::Unknown,
            }),
        }),
        Err(NotGranted { failure, causes }) => {
            let reason = match failure {
                Failure::Held => Reason::Held,
                Failure::HeldOrUnreachable => Reason::HeldOrUnreachable,
                Failure::NoQuorum => Reason::NoQuorum,
                Failure::ValidityExhausted => Reason::ValidityExhausted,
                Failure::Unknown => Reason::Unknown,
                Failure::Refused => Reason::Refused,
            };
            let (server, error) =
                causes.into_iter().next().map(|cause| (cause.endpoint, cause.reason)).unzip();
            Answer::Refused(Refused { id, call_ns, reason, error, server })
        }
    }
}

fn print(answer: &Answer) {
    say!("{}", serde_json::json!(answer));
}
