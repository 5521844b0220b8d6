//! A node that is a program: the handshake, and the requests under way.

use std::collections::HashMap;
use std::future::pending;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use loadgen_record::ReleaseOutcome;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::process::AdapterProcess;
use super::protocol::{Answer, Digits, Reason, Refused, Release, Released, Request, VERSION};
use crate::locks::holder::OnGrant;
use crate::locks::{Client, Failure, Holding, Job, NotGranted, Setup};
use crate::probe::Probe;
use crate::servers::{ConnectError, passwords};
use crate::system::clock::{duration_ns, now_ns};

/// How long a program may take to start and connect.
const READY_WITHIN: Duration = Duration::from_secs(30);
const CLOCK_WITHIN: Duration = Duration::from_secs(10);
/// The fastest of these exchanges limits how far a wrong clock can be off unnoticed.
const CLOCK_CHECKS: u32 = 10;
/// Settings for other servers, which a library might prefer to those of the handshake.
const NOT_INHERITED: [&str; 5] = [
    "LEASEHOLD_ENDPOINTS",
    "LEASEHOLD_CONFIG",
    "LEASEHOLD_NAMESPACE",
    "LEASEHOLD_USER",
    "LEASEHOLD_PASSWORD",
];

/// Interpreters that all start at once would all be late.
static STARTING: Semaphore = Semaphore::const_new(4);

type Outcome = Result<Holding, NotGranted>;

/// What a node wants of its program.
enum Order {
    Serve(Job, oneshot::Sender<Outcome>),
    End,
}

/// One node's program.
pub(super) struct Program {
    about: Option<String>,
    orders: mpsc::Sender<Order>,
    /// Completes when the program has ended, with the reason if it failed.
    ended: Shared<BoxFuture<'static, Option<String>>>,
}

impl Program {
    /// Starts the program, lets it connect, and checks its clock.
    pub(super) async fn start(mut command: Command, setup: &Setup) -> Result<Self, ConnectError> {
        let who = format!("the program of {} (node {})", setup.lock.title, setup.node);
        for name in NOT_INHERITED {
            command.env_remove(name);
        }
        command.envs(setup.namespace.iter().map(|namespace| ("LEASEHOLD_NAMESPACE", namespace)));
        command.env("LEASEHOLD_AUTO_CREATE", if setup.own_servers { "on" } else { "off" });
        let _turn = STARTING.acquire().await;
        let path = command.get_program().display().to_string();
        let passwords = setup.endpoints.iter().flat_map(|url| passwords(url)).collect();
        let mut process = AdapterProcess::start(command, passwords).map_err(|error| {
            let error = if Path::new(&path).is_dir() { "it is a folder".to_owned() } else { error.to_string() };
            ConnectError(format!(
                "{who} cannot start: {path}: {error}; name an executable file, or its interpreter first: 'exec:python3 mine.py'"
            ))
        })?;
        let about = match greet(&mut process, setup).await {
            Ok(about) => about.map(|about| process.shown(&about)),
            Err(deed) => return Err(ConnectError(format!("{who} {}", process.blame(&deed).await))),
        };
        let (orders, queue) = mpsc::channel(1);
        let (patience, probe) = (setup.patience, setup.probe.clone());
        let task = tokio::spawn(async move {
            let deed = relay(&mut process, queue, patience, &probe).await.err()?;
            Some(format!("{who} {}", process.blame(&deed).await))
        });
        let ended = task.map(|ended| ended.unwrap_or_else(|error| Some(error.to_string())));
        Ok(Self { about, orders, ended: ended.boxed().shared() })
    }
}

/// The handshake. Returns what the program says about itself.
async fn greet(process: &mut AdapterProcess, setup: &Setup) -> Result<Option<String>, String> {
    let (node, servers, ttl_ms) = (setup.node, setup.urls(), duration_ns(setup.ttl) / 1_000_000);
    process.send(&Request::Hello { version: VERSION, node, servers, ttl_ms });
    let about = match process.next(Some(READY_WITHIN)).await? {
        Answer::Ready { version: VERSION, about } => about,
        Answer::Ready { version, .. } => {
            return Err(format!(
                "speaks version {version} of the protocol, and this loadgen speaks {VERSION}"
            ));
        }
        _ => return Err("did not answer `hello` with `ready`".to_owned()),
    };
    for _ in 0..CLOCK_CHECKS {
        let sent_ns = now_ns();
        process.send(&Request::Clock);
        match process.next(Some(CLOCK_WITHIN)).await? {
            answer @ Answer::Clock { .. } => answer.check_times(&(sent_ns..=now_ns()))?,
            _ => return Err("did not answer `clock` with `clock`".to_owned()),
        }
    }
    Ok(about)
}

/// Passes jobs to the program and outcomes back, until the end or until the program fails.
async fn relay(
    process: &mut AdapterProcess,
    mut orders: mpsc::Receiver<Order>,
    patience: Duration,
    probe: &Probe,
) -> Result<(), String> {
    let mut under_way = HashMap::new();
    let mut last_id = 0;
    loop {
        let answer = tokio::select! {
            order = orders.recv() => {
                let Some(Order::Serve(Job { name, wait, hold, .. }, outcome)) = order else { break };
                last_id += 1;
                under_way.insert(last_id, (now_ns(), outcome));
                let (wait_ms, hold_us) = (duration_ns(wait) / 1_000_000, duration_ns(hold) / 1_000);
                process.send(&Request::Acquire { id: last_id, name, wait_ms, hold_us });
                continue;
            }
            answer = process.next((!under_way.is_empty()).then_some(patience)) => answer?,
        };
        let (id, Digits(call_ns), outcome) = match &answer {
            Answer::Released(released) => (released.id, released.call_ns, Ok(holding(released))),
            Answer::Refused(refused) => (refused.id, refused.call_ns, Err(refusal(refused, process))),
            _ => return Err("did not answer `acquire` with `released` or `refused`".to_owned()),
        };
        let (sent_ns, node) =
            under_way.remove(&id).ok_or_else(|| format!("answered request {id}, which is not under way"))?;
        answer.check_times(&(sent_ns..=now_ns()))?;
        probe.piped(sent_ns, call_ns);
        // The node waits for as long as its worker runs.
        drop(node.send(outcome));
    }
    process.end().await;
    Ok(())
}

fn holding(released: &Released) -> Holding {
    let number = |digits: Digits| digits.0;
    Holding {
        granted_ns: released.granted_ns.0,
        token: released.token.map(number),
        second_token: None,
        writes_ns: released.writes_ns.iter().copied().map(number).collect(),
        valid_until_ns: released.valid_until_ns.map(number),
        lost_ns: released.lost_ns.map(number),
        release_ns: released.release_ns.0,
        released_ns: released.released_ns.0,
        release: match released.release {
            None | Some(Release::Clean) => ReleaseOutcome::Clean,
            Some(Release::Foreign) => ReleaseOutcome::Foreign,
            Some(Release::Unknown) => ReleaseOutcome::Unknown,
        },
    }
}

fn refusal(refused: &Refused, process: &AdapterProcess) -> NotGranted {
    let failure = match refused.reason {
        Reason::Held => Failure::Held,
        Reason::HeldOrUnreachable => Failure::HeldOrUnreachable,
        Reason::NoQuorum => Failure::NoQuorum,
        Reason::ValidityExhausted => Failure::ValidityExhausted,
        Reason::Unknown => Failure::Unknown,
        Reason::Refused => Failure::Refused,
    };
    match &refused.error {
        Some(error) => failure.because(refused.server.unwrap_or(0), process.shown(error)),
        None => failure.into(),
    }
}

impl Client for Program {
    fn serve<'a>(&'a self, job: &'a Job, granted: OnGrant<'a>) -> BoxFuture<'a, Outcome> {
        async move {
            let (sender, outcome) = oneshot::channel();
            // If the program has failed, this drops the sender.
            drop(self.orders.send(Order::Serve(job.clone(), sender)).await);
            let holding = outcome.await.map_err(|_| Failure::Unknown)??;
            granted(holding.granted_ns);
            Ok(holding)
        }
        .boxed()
    }

    fn about(&self) -> Option<&str> {
        self.about.as_deref()
    }

    fn failed(&self) -> BoxFuture<'_, String> {
        async {
            match self.ended.clone().await {
                Some(reason) => reason,
                None => pending().await,
            }
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async {
            // A program that has failed has ended already.
            drop(self.orders.send(Order::End).await);
            self.ended.clone().await;
        }
        .boxed()
    }
}
