//! A client that takes orders on its input, and reports its leases on its output.
//!
//! It uses only the public interface of the last release, so that it builds with that too. Its arguments are the
//! set's longest TTL and the endpoints. Durations are in milliseconds.
//!
//! | order | the worker |
//! |---|---|
//! | `declare` | creates the set |
//! | `votes WITHIN` | takes leases until all three members vote for one, and those of any other sets are ready |
//! | `take NAME TTL HOLD FOR` | waits for the name, holds it and releases it, again and again; it must get it once |
//! | `free NAME` | must get the name without waiting |
//! | `stop` | ends all `take`s |
//!
//! Orders run side by side. Each ends with `done` or `failed REASON`. Each lease ends with
//! `lease NAME TOKEN ASKED FROM UNTIL kept|lost HAND_OVERS`. The times are nanoseconds of the machine's monotonic
//! clock, and the last number counts all hand-overs to this client so far.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, io, process, thread};

use leasehold::{AcquireError, Client, ClientBuilder, EndpointState, Lease, admin};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{OnceCell, watch};
use tokio::time::sleep;

/// How often a holder looks at its lease. A lease that is lost counts until the last look.
const LOOK_EVERY: Duration = Duration::from_millis(25);
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// How long a caller waits for a name. It is short, so that waiters also give up.
const WAIT: Duration = Duration::from_secs(5);
/// How long servers that are healthy may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

#[derive(Clone)]
struct Worker {
    builder: ClientBuilder,
    is_stopped: watch::Sender<bool>,
    /// Connects at the first order that needs it, because a client would begin a set of its own before `declare`.
    client: Arc<OnceCell<Client>>,
}

fn main() -> Outcome {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let mut args = env::args().skip(1);
    let ttl = millis(&args.next().ok_or("usage: splits-worker TTL URL...")?)?;
    let builder = Client::builder().endpoints(args).max_ttl(ttl).ttl(ttl);
    let worker = Worker { builder, is_stopped: watch::Sender::new(false), client: Default::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tasks = runtime.handle().clone();
    thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    for order in io::stdin().lines() {
        let (order, worker) = (order?, worker.clone());
        tasks.spawn(async move {
            match worker.obey(&order).await {
                Ok(()) => println!("done"),
                Err(error) => println!("failed `{order}`: {}", error.to_string().replace('\n', " ")),
            }
        });
    }
    Ok(())
}

impl Worker {
    async fn obey(&self, order: &str) -> Outcome {
        if order == "declare" {
            return Ok(
                admin::declare_new(self.builder.clone().connect_timeout(PATIENCE).failovers(true)).await?
            );
        }
        let client = self.client.get_or_try_init(async || self.builder.clone().connect_lazy()).await?;
        match order.split(' ').collect::<Vec<_>>()[..] {
            ["votes", within] => votes(client, millis(within)?).await,
            ["take", name, ttl, hold, time] => {
                self.take(client, name, millis(ttl)?, millis(hold)?, millis(time)?).await
            }
            ["free", name] => self.free(client, name).await,
            ["stop"] => {
                self.is_stopped.send_replace(true);
                Ok(())
            }
            _ => Err("no such order".into()),
        }
    }

    async fn take(
        &self,
        client: &Client,
        name: &str,
        ttl: Duration,
        hold: Duration,
        time: Duration,
    ) -> Outcome {
        let (begun, mut stop) = (Instant::now(), self.is_stopped.subscribe());
        let mut outcome: Outcome = Err("it never asked".into());
        while begun.elapsed() < if outcome.is_ok() { time } else { time + PATIENCE } {
            let asked = now_ns();
            let granted = tokio::select! {
                biased;
                _ = stop.wait_for(|is_stopped| *is_stopped) => return Ok(()),
                granted = client.lease(name).ttl(ttl).wait(WAIT).acquire() => granted,
            };
            match granted {
                Ok(lease) => {
                    self.hold(client, lease, asked, hold).await;
                    outcome = Ok(());
                }
                Err(error) if error.is_retryable() => outcome = outcome.map_err(|_| error.into()),
                Err(error) => return Err(error.into()),
            }
            sleep(RETRY_AFTER).await;
        }
        outcome
    }

    async fn free(&self, client: &Client, name: &str) -> Outcome {
        let begun = Instant::now();
        loop {
            let asked = now_ns();
            match client.lease(name).try_acquire().await {
                Ok(lease) => {
                    self.hold(client, lease, asked, Duration::ZERO).await;
                    return Ok(());
                }
                // A timeout on a busy machine says nothing about the name.
                Err(AcquireError::NoQuorum { .. }) if begun.elapsed() < PATIENCE => sleep(RETRY_AFTER).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Holds a lease, and reports from when until when it was seen to be valid.
    async fn hold(&self, client: &Client, lease: Lease, asked: i64, time: Duration) {
        let (begun, from) = (Instant::now(), now_ns());
        let mut until = None;
        let end = loop {
            // The clock comes first: a lease that is valid afterwards was valid then, however long this process pauses.
            let now = now_ns();
            if !lease.is_valid() {
                break "lost";
            }
            until = Some(now);
            if begun.elapsed() >= time || *self.is_stopped.borrow() {
                break "kept";
            }
            sleep(LOOK_EVERY).await;
        };
        if let Some(until) = until {
            let (token, hand_overs) = (lease.fencing_token().get(), client.metrics().hand_overs());
            println!("lease {} {token} {asked} {from} {until} {end} {hand_overs}", lease.name());
        }
        // A loss is reported already.
        let _ = lease.release().await;
    }
}

/// Asks for real votes, because a client may not have noticed yet that an endpoint was replaced.
async fn votes(client: &Client, within: Duration) -> Outcome {
    let begun = Instant::now();
    while begun.elapsed() < within {
        if let Ok(lease) = client.lease(format!("votes:{}:{}", process::id(), now_ns())).try_acquire().await {
            // A grant asks only a majority, and a renewal does not wait for the third reply.
            for _ in 0..4 {
                let _ = lease.renew().await;
                sleep(RETRY_AFTER).await;
                if lease.votes() == 3
                    && client.endpoints().iter().all(|endpoint| endpoint.state == EndpointState::Ready)
                {
                    return Ok(());
                }
            }
        }
        sleep(RETRY_AFTER).await;
    }
    Err(format!("not all members vote: {:?}", client.endpoints()).into())
}

fn millis(text: &str) -> Result<Duration, std::num::ParseIntError> {
    text.parse().map(Duration::from_millis)
}

fn now_ns() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}
