//! Tests that the token bucket and the client's queues cost no lease, in virtual time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use leasehold::internal::{Smoothing, with_smoothing};
use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{Client, ClientBuilder, Lease, LossReason, Observer, ReleaseError, Renewal, RenewalReport};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(10);

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The renewals that were confirmed, and when.
#[derive(Default)]
struct Renewals(Mutex<Vec<(Instant, RenewalReport)>>);

impl Observer for Renewals {
    fn on_renewal(&self, report: &RenewalReport) {
        self.0.lock().unwrap().extend(report.succeeded.then(|| (Instant::now(), report.clone())));
    }
}

struct Scene {
    endpoints: MemoryEndpoints,
    client: Client,
    renewals: Arc<Renewals>,
}

impl Scene {
    async fn new(round_trip: Duration) -> Self {
        Self::with(round_trip, Client::builder()).await
    }

    async fn with(round_trip: Duration, builder: ClientBuilder) -> Self {
        let (endpoints, renewals) = (MemoryEndpoints::with_seed(3, 1).unwrap(), Arc::<Renewals>::default());
        set_round_trip(&endpoints, round_trip);
        let client = builder.memory(&endpoints).observer(Arc::clone(&renewals) as _).connect().await.unwrap();
        client.wait_until_all_vote(TTL).await.unwrap();
        Self { endpoints, client, renewals }
    }

    async fn hold(&self, count: usize, ttl: Duration, renewal: Renewal) -> Vec<Lease> {
        let request = |number| self.client.lease(format!("{ttl:?}:{number}")).ttl(ttl).renewal(renewal);
        try_join_all((0..count).map(|number| request(number).acquire())).await.unwrap()
    }

    async fn hang_two(&self, length: Duration) {
        self.endpoints.servers()[..2].iter().for_each(MemoryServer::hang);
        sleep(length).await;
        self.endpoints.servers()[..2].iter().for_each(MemoryServer::resume);
    }

    /// The most renewals within 100 ms.
    fn peak(&self) -> usize {
        let times: Vec<Instant> = self.renewals.0.lock().unwrap().iter().map(|(at, _)| *at).collect();
        let within =
            |(first, from): (usize, &Instant)| times.partition_point(|at| *at < *from + ms(100)) - first;
        times.iter().enumerate().map(within).max().unwrap()
    }

    fn assert_none_lost(&self) {
        assert_eq!(self.client.metrics().leases_lost(), 0);
    }
}

fn set_round_trip(endpoints: &MemoryEndpoints, time: Duration) {
    endpoints.servers().iter().for_each(|server| server.set_latency(time..=time));
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn short_leases_do_not_starve_long_ones_after_slow_rounds() {
    let scene = Scene::new(ms(2)).await;
    let (_long, ()) = tokio::join!(scene.hold(1_000, 30 * SECOND, Renewal::Auto), scene.hang_two(ms(400)));
    let _short = scene.hold(100, 2 * SECOND, Renewal::Auto).await;
    sleep(35 * SECOND).await;
    scene.assert_none_lost();
}

#[tokio::test(start_paused = true)]
async fn a_slow_link_costs_no_lease_and_repeats_no_renewal() {
    let scene = Scene::new(ms(150)).await;
    let _long = scene.hold(200, TTL, Renewal::Auto).await;
    let _short = scene.hold(50, SECOND, Renewal::Auto).await;
    sleep(14 * SECOND).await;
    scene.assert_none_lost();
    let mut ended = HashMap::new();
    for (at, report) in &*scene.renewals.0.lock().unwrap() {
        assert!(report.latency < ms(300), "it has waited for a whole round trip: {report:?}");
        let previous = ended.insert(report.name.clone(), *at);
        assert!(previous.is_none_or(|previous| previous + report.latency <= *at), "it overlaps: {report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_that_come_late_and_together_keep_their_leases() {
    let scene = Scene::new(ms(2)).await;
    let leases = scene.hold(400, TTL, Renewal::OnHeartbeat).await;
    for period in [ms(7_500), ms(9_500), ms(5_000), ms(9_000)] {
        sleep(period).await;
        leases.iter().for_each(|lease| lease.heartbeat());
    }
    sleep(TTL / 2).await;
    scene.assert_none_lost();
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn a_hang_of_a_third_of_the_ttl_costs_no_lease_whenever_it_begins() {
    for begin in (2..9).map(|seconds| seconds * SECOND + ms(600)) {
        let scene = Scene::new(ms(2)).await;
        let _leases = scene.hold(400, TTL, Renewal::Auto).await;
        sleep(begin).await;
        scene.hang_two(ms(3_300)).await;
        sleep(TTL).await;
        scene.assert_none_lost();
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn a_flood_of_acquisitions_delays_no_renewal_or_release() {
    let scene = Scene::new(Duration::ZERO).await;
    let mut leases = scene.hold(20, 2 * SECOND, Renewal::Auto).await;
    let first_ttl = sleep(2 * SECOND);
    // For two seconds, the client has few calls in flight, because it has measured a fast link.
    set_round_trip(&scene.endpoints, ms(150));
    let flood = tokio::spawn(join_all(
        (0..30_000).map(|number| scene.client.lease(format!("flood:{number}")).acquire()),
    ));
    sleep(ms(200)).await;
    let (asked, last) = (Instant::now(), leases.pop().unwrap());
    last.validate().await.unwrap();
    last.release().await.unwrap();
    assert!(asked.elapsed() < ms(700), "{:?}", asked.elapsed());
    first_ttl.await;
    assert!(!flood.is_finished(), "a renewal could have waited for the flood");
    sleep(2 * SECOND).await;
    assert!(leases.iter().all(|lease| lease.is_valid()));
    assert_eq!(scene.client.metrics().unconfirmed_releases(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_name_that_was_dropped_is_free_for_the_next_request_behind_any_backlog() {
    let scene = Scene::new(ms(2)).await;
    drop(scene.hold(1_000, TTL, Renewal::Auto).await);
    let again = (0..1_000).rev().map(|number| scene.client.lease(format!("{TTL:?}:{number}")).try_acquire());
    try_join_all(again).await.unwrap();
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn each_kind_of_smoothing_lowers_the_peak() {
    let mut peaks = Vec::new();
    for smoothing in [Smoothing::None, Smoothing::NoBucket, Smoothing::Full] {
        let scene = Scene::with(ms(2), with_smoothing(Client::builder(), smoothing)).await;
        let _leases = scene.hold(1_000, TTL, Renewal::Auto).await;
        sleep(ms(3_000)).await;
        // The renewals that are due meanwhile still have time afterwards.
        scene.hang_two(ms(1_500)).await;
        sleep(2 * TTL).await;
        scene.assert_none_lost();
        peaks.push(scene.peak());
    }
    assert!(peaks[0] == 1_000 && peaks[1] < 600 && peaks[2] < peaks[1] / 2, "{peaks:?}");
}

/// Returns the text of the error for each lease that is lost within two seconds.
async fn losses(leases: Vec<Lease>) -> Vec<String> {
    sleep(2 * SECOND).await;
    let lost = leases.into_iter().filter(|lease| !lease.is_valid());
    let text = async |lease: Lease| {
        let (renewed, validated) = (lease.renew().await.unwrap_err(), lease.validate().await.unwrap_err());
        let error = lease.release().await.unwrap_err();
        assert!(matches!(error, ReleaseError::Lost { reason: LossReason::Expired, .. }));
        let cause = |text: String| text.rsplit_once(": ").unwrap().1.to_owned();
        assert_eq!(
            [cause(renewed.to_string()), cause(validated.to_string())],
            [(); 2].map(|()| cause(error.to_string()))
        );
        error.to_string()
    };
    join_all(lost.map(text)).await
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn an_error_names_the_clients_own_queues_only_if_they_cost_the_lease() {
    let blames_queues = |text: &String| text.contains("this client's own queues") && !text.contains("paused");
    let scene = Scene::new(Duration::ZERO).await;
    let leases = scene.hold(5_000, ms(900), Renewal::Auto).await;
    // A renewal that is sent before the holder's warning is confirmed in time.
    set_round_trip(&scene.endpoints, ms(170));
    let texts = losses(leases).await;
    assert!(texts.len() > 100 && texts.iter().all(blames_queues), "{texts:#?}");

    let scene = Scene::new(Duration::ZERO).await;
    let leases = scene.hold(1_000, ms(900), Renewal::Auto).await;
    sleep(ms(400)).await;
    let (texts, ()) = tokio::join!(losses(leases), scene.hang_two(SECOND));
    assert!(texts.len() == 1_000 && !texts.iter().any(blames_queues), "{texts:#?}");
}

#[tokio::test(start_paused = true)]
async fn an_error_names_a_backlog_that_follows_an_outage() {
    let scene = Scene::new(Duration::ZERO).await;
    let leases = scene.hold(3_000, 2 * SECOND, Renewal::Auto).await;
    set_round_trip(&scene.endpoints, ms(40));
    sleep(ms(400)).await;
    scene.hang_two(ms(1_250)).await;
    let texts = losses(leases).await;
    let blaming = texts.iter().filter(|text| text.contains("this client's own queues")).count();
    assert!(texts.len() > 1_000 && blaming == texts.len(), "{blaming} of {}", texts.len());
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn hangs_raise_the_default_ttl_for_a_minute() {
    let scene = Scene::new(ms(2)).await;
    let request = |number| scene.client.lease(format!("job:{number}")).acquire();
    let leases = try_join_all((0..400).map(request)).await.unwrap();
    sleep(TTL).await;
    scene.hang_two(ms(3_600)).await;
    sleep(TTL).await;
    assert!(leases[0].ttl() > TTL, "{:?}", leases[0].ttl());
    sleep(70 * SECOND).await;
    assert_eq!(leases[0].ttl(), TTL);
}
