//! Tests `Election::lead`: when a step begins, what ends a term, and how a leader stops.

use std::future::{pending, ready};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, Leader, LeaseHandle, LeaseState};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, sleep, timeout};

use crate::{common, log_lines};

const TTL: Duration = Duration::from_secs(10);
/// The TTL, without the allowance for the drift of clocks.
const VALIDITY: Duration = Duration::from_millis(9_800);
const PAUSE: Duration = Duration::from_millis(100);
const AT_ONCE: Duration = Duration::from_millis(50);
const LIMIT: Duration = Duration::from_secs(2);

type Outcome = Result<(), &'static str>;

async fn client(endpoints: &MemoryEndpoints) -> Client {
    Client::builder().memory(endpoints).ttl(TTL).connect().await.unwrap()
}

/// A leader that tells when each step begins, and under which lease.
struct Instance {
    leader: Leader,
    steps: UnboundedReceiver<(Instant, LeaseHandle)>,
}

impl Instance {
    fn start<F: Future<Output = Outcome> + Send + 'static>(
        client: &Client,
        name: &str,
        step_timeout: Option<Duration>,
        mut work: impl FnMut() -> F + Send + 'static,
    ) -> Self {
        let (begins, steps) = unbounded_channel();
        let step = move |lease| {
            drop(begins.send((Instant::now(), lease)));
            work()
        };
        Self { leader: client.elect(name).lead(step, PAUSE, step_timeout).unwrap(), steps }
    }

    async fn healthy(endpoints: &MemoryEndpoints, name: &str) -> Self {
        Self::start(&client(endpoints).await, name, None, || ready(Ok(())))
    }

    async fn step(&mut self) -> (Instant, LeaseHandle) {
        timeout(12 * TTL, self.steps.recv()).await.expect("a step begins").unwrap()
    }
}

/// Lets a first step end as `failure` does, after half of the limit. Checks that the term ends with this line in the log, and
/// that the instance returns. Gives the time from the step's start to the next leader's.
async fn takeover_after<F>(name: &str, logged: &str, failure: fn() -> F) -> Duration
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let (endpoints, log) = (MemoryEndpoints::with_seed(3, 1).unwrap(), log_lines::record());
    let work = move || async move {
        sleep(LIMIT / 2).await;
        failure().await
    };
    let mut failing = Instance::start(&client(&endpoints).await, name, Some(LIMIT), work);
    let (begun, first) = failing.step().await;
    let mut other = Instance::healthy(&endpoints, name).await;
    let (taken_over, second) = other.step().await;
    assert!(!failing.leader.is_leading() && other.leader.is_leading() && failing.steps.is_empty());
    let errors: Vec<_> = log.with(name).into_iter().filter(|line| line.starts_with("ERROR")).collect();
    assert!(errors.len() == 1 && errors[0].contains(logged), "{errors:?}");

    other.leader.stop().await;
    let (_, third) = failing.step().await;
    assert!(first.fencing_token() < second.fencing_token() && second.fencing_token() < third.fencing_token());
    taken_over - begun
}

#[tokio::test(start_paused = true)]
async fn an_error_hands_the_term_on_at_once() {
    let gap = takeover_after("leader-errs", "no database", || ready(Err("no database"))).await;
    assert!(gap < LIMIT / 2 + AT_ONCE, "{gap:?}");
}

#[tokio::test(start_paused = true)]
async fn a_panic_keeps_the_name_for_the_rest_of_the_ttl() {
    let gap = takeover_after("leader-panics", "a defect", || async { panic!("a defect") }).await;
    assert!(gap > VALIDITY && gap < 2 * TTL, "{gap:?}");
}

#[tokio::test(start_paused = true)]
async fn an_overrun_keeps_the_name_for_the_rest_of_the_ttl() {
    let gap = takeover_after("leader-hangs", "overrun", pending).await;
    assert!(gap > VALIDITY && gap < 2 * TTL, "{gap:?}");
}

#[tokio::test]
async fn a_step_that_blocks_its_thread_beyond_the_limit_ends_its_term() {
    let (_servers, client) = common::connected().await;
    let mut instance = Instance::start(&client, "relay", Some(AT_ONCE), || {
        std::thread::sleep(2 * AT_ONCE);
        ready(Ok(()))
    });
    assert!(instance.step().await.1.fencing_token() < instance.step().await.1.fencing_token());
}

#[tokio::test(start_paused = true)]
async fn a_lone_instance_whose_step_always_fails_tries_once_a_second() {
    let client = client(&MemoryEndpoints::with_seed(3, 1).unwrap()).await;
    let instance = Instance::start(&client, "relay", None, || ready(Err("no database")));
    sleep(Duration::from_millis(9_500)).await;
    assert_eq!(instance.steps.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn steps_may_outlast_the_ttl_and_have_their_pause_between_them() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let work = async || {
        sleep(3 * TTL).await;
        Ok(())
    };
    let mut slow = Instance::start(&client(&endpoints).await, "relay", Some(4 * TTL), work);
    let (begun, first) = slow.step().await;
    let other = Instance::healthy(&endpoints, "relay").await;
    let (next, second) = slow.step().await;
    assert_eq!((next - begun, second.fencing_token()), (3 * TTL + PAUSE, first.fencing_token()));
    assert!(slow.leader.is_leading() && !other.leader.is_leading() && other.steps.is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_step_begins_while_renewals_fail_and_the_term_goes_on_if_they_recover() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = client(&endpoints).await;
    let mut instance = Instance::start(&client, "relay", None, || ready(Ok(())));
    let (_, lease) = instance.step().await;
    endpoints.servers().iter().for_each(|server| server.hang());
    common::eventually("a renewal fails", || client.metrics().renewals_failed() > 0).await;
    let steps = instance.steps.len();
    sleep(5 * PAUSE).await;
    assert!(instance.leader.is_leading() && instance.steps.len() == steps);

    endpoints.servers().iter().for_each(|server| server.resume());
    common::eventually("steps go on", || instance.steps.len() > steps).await;
    assert_eq!(lease.state(), LeaseState::Held);
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_drops_the_step_and_the_instance_leads_again() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let mut instance = Instance::start(&client(&endpoints).await, "relay", None, pending);
    let (_, lease) = instance.step().await;
    endpoints.servers().iter().for_each(|server| server.hang());
    lease.lost().await;
    assert!(!instance.leader.is_leading());
    sleep(6 * TTL).await;
    endpoints.servers().iter().for_each(|server| server.resume());
    assert!(instance.step().await.1.fencing_token() > lease.fencing_token() && instance.leader.is_leading());
}

#[tokio::test(start_paused = true)]
async fn a_stop_lets_the_step_take_another_lease_and_the_next_leader_begins_at_once() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let (locks, (rows, mut written)) = (client(&endpoints).await, unbounded_channel());
    let mut old = Instance::start(&locks.clone(), "relay", None, move || {
        let (request, rows) = (locks.lease("row"), rows.clone());
        async move {
            sleep(2 * TTL).await;
            rows.send(request.acquire().await.is_ok()).map_err(|_| "nobody listens")
        }
    });
    let (begun, _) = old.step().await;
    let mut new = Instance::healthy(&endpoints, "relay").await;
    old.leader.stop().await;
    assert_eq!((written.try_recv(), old.leader.is_leading()), (Ok(true), false));
    let gap = new.step().await.0 - begun;
    assert!(gap >= 2 * TTL && gap < 2 * TTL + AT_ONCE, "{gap:?}");
    assert!(old.steps.recv().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_step_that_lasts_for_the_term_learns_of_its_own_leaders_stop_and_keeps_its_lease() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let (locks, (reports, mut reported)) = (client(&endpoints).await, unbounded_channel());
    let step = move |lease: LeaseHandle| {
        let reports = reports.clone();
        async move {
            lease.shutting_down().await;
            sleep(2 * TTL).await;
            reports.send((lease.is_shutting_down(), lease.is_valid())).map_err(|_| "nobody listens")
        }
    };
    let old = locks.elect("relay").lead(step, PAUSE, None).unwrap();
    common::eventually("it leads", || old.is_leading()).await;
    let mut next = Instance::start(&locks, "relay", None, pending);
    let (_, other) = Instance::start(&locks, "other", None, pending).step().await;

    timeout(2 * TTL + AT_ONCE, old.stop()).await.unwrap();
    assert_eq!(reported.try_recv(), Ok((true, true)));
    let (_, successor) = timeout(AT_ONCE, next.step()).await.unwrap();
    assert!(!successor.is_shutting_down() && !other.is_shutting_down());
}

#[tokio::test(start_paused = true)]
async fn a_stop_ends_a_pause_and_a_wait_at_once_also_without_servers() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let election = client(&endpoints).await.elect("relay");
    let leader = election.lead(async |_| Outcome::Ok(()), Duration::MAX, Some(Duration::MAX)).unwrap();
    common::eventually("it leads", || leader.is_leading()).await;
    let (follower, mut next) =
        (Instance::healthy(&endpoints, "relay").await, Instance::healthy(&endpoints, "relay").await);
    sleep(TTL).await;
    timeout(AT_ONCE, follower.leader.stop()).await.unwrap();
    timeout(AT_ONCE, leader.stop()).await.unwrap();
    timeout(AT_ONCE, next.step()).await.unwrap();
    assert!(follower.steps.is_empty());

    endpoints.servers().iter().for_each(|server| server.hang());
    timeout(LIMIT, next.leader.stop()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_step_may_stop_its_own_leader() {
    let client = client(&MemoryEndpoints::with_seed(3, 1).unwrap()).await;
    let own = Arc::new(OnceLock::<Leader>::new());
    let shared = Arc::clone(&own);
    let mut instance = Instance::start(&client, "relay", None, move || {
        let leader = shared.get().unwrap().clone();
        async move {
            leader.stop().await;
            Ok(())
        }
    });
    own.set(instance.leader.clone()).unwrap();
    instance.step().await;
    assert!(timeout(AT_ONCE, instance.steps.recv()).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_a_leader_whose_handle_is_gone() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = client(&endpoints).await;
    let Instance { leader, mut steps } = Instance::start(&client, "relay", None, || ready(Ok(())));
    drop(leader);
    sleep(TTL).await;
    assert!(steps.len() > 50);
    let mut next = Instance::healthy(&endpoints, "relay").await;
    assert_eq!(timeout(AT_ONCE, client.shutdown(TTL)).await.unwrap(), [""; 0]);
    timeout(AT_ONCE, next.step()).await.unwrap();
    timeout(AT_ONCE, async { while steps.recv().await.is_some() {} }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_bad_request_fails_at_once_and_a_ttl_beyond_the_sets_is_logged_until_the_set_allows_it() {
    let (endpoints, log) = (MemoryEndpoints::with_seed(3, 1).unwrap(), log_lines::record());
    let short = Client::builder().memory(&endpoints).max_ttl(TTL / 2).ttl(TTL / 2);
    drop(short.clone().connect().await.unwrap());
    let client = client(&endpoints).await;
    let lead = |name, ttl| client.elect(name).ttl(ttl).lead(async |_| Outcome::Ok(()), PAUSE, None);
    assert!(matches!(lead("", TTL), Err(AcquireError::Name(_))));
    assert!(matches!(lead("relay", Duration::ZERO), Err(AcquireError::Config(_))));

    let mut instance = Instance::healthy(&endpoints, "leader-blocked").await;
    sleep(TTL).await;
    assert!(log.with("leader-blocked").iter().any(|line| line.contains("cannot be elected")));
    let long = short.clone().max_ttl(TTL);
    leasehold::internal::admin::Operator::LOG.move_set(&short, &long, &[]).await.unwrap();
    instance.step().await;

    client.shutdown(Duration::ZERO).await;
    assert!(matches!(lead("relay", TTL), Err(AcquireError::Shutdown)));
}
