//! Tests that each metric changes with what it measures, and that Prometheus's own tool accepts the text.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, LossReason, Metrics};
use leasehold_test_servers::Tool;

use crate::common::{self, Recorder};

const TTL: Duration = Duration::from_secs(10);

async fn client(endpoints: &MemoryEndpoints) -> Client {
    let client = Client::builder().memory(endpoints).ttl(TTL).connect().await.unwrap();
    common::ready(&client, endpoints.len()).await;
    client
}

/// The value of a sample, given by its name without `leasehold_` and its labels.
fn value(client: &Client, name: &str) -> f64 {
    let text = client.metrics().to_string();
    let line = text.lines().find_map(|line| line.strip_prefix("leasehold_")?.strip_prefix(name));
    line.unwrap_or_else(|| panic!("no {name}:\n{text}")).trim().parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn grants_hand_overs_waits_and_ends_are_counted() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let (first, second) = (client(&endpoints).await, client(&endpoints).await);
    let lease = first.lease("job").acquire().await.unwrap();
    assert_eq!(value(&first, "leases_held"), 1.0);
    assert_eq!(value(&first, "acquire_duration_seconds_count"), 1.0);

    let next = tokio::spawn(second.lease("job").wait(TTL * 6).acquire());
    tokio::time::sleep(TTL * 3).await;
    assert_eq!(value(&second, "waiters"), 1.0);
    lease.release().await.unwrap();
    let next = next.await.unwrap().unwrap();
    assert_eq!(value(&first, "leases_held"), 0.0);
    assert_eq!(value(&first, "hold_duration_seconds_bucket{le=\"10\"}"), 0.0);
    assert_eq!(value(&first, "hold_duration_seconds_bucket{le=\"60\"}"), 1.0);
    assert!(value(&first, "renewals_total{outcome=\"confirmed\"}") >= 5.0);
    assert_eq!(value(&first, "renewal_slack_ratio_bucket{le=\"0.3\"}"), 0.0);

    assert_eq!(value(&second, "waiters"), 0.0);
    assert_eq!(value(&second, "hand_overs_total"), 1.0);
    assert_eq!(value(&second, "acquisitions_total{outcome=\"granted\"}"), 1.0);
    assert_eq!(value(&second, "acquire_duration_seconds_count"), 0.0, "a wait is no answer time");
    assert_eq!(value(&second, "wait_duration_seconds_bucket{le=\"10\"}"), 0.0);
    assert_eq!(value(&second, "wait_duration_seconds_bucket{le=\"60\"}"), 1.0);

    first.lease("job").try_acquire().await.unwrap_err();
    assert_eq!(value(&first, "acquisitions_total{outcome=\"held\"}"), 1.0);
    let _elapsed = tokio::time::timeout(TTL, first.lease("job").wait(TTL * 2).acquire()).await.unwrap_err();
    tokio::time::sleep(TTL).await;
    assert_eq!(value(&first, "acquisitions_total{outcome=\"cancelled\"}"), 1.0);
    next.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_no_majority_renews_is_lost() {
    let endpoints = MemoryEndpoints::with_seed(3, 2).unwrap();
    let client = client(&endpoints).await;
    assert_eq!(value(&client, "endpoints_voting"), 3.0);
    assert_eq!(value(&client, "endpoints_needed"), 2.0);
    let lease = client.lease("job").acquire().await.unwrap();
    endpoints.servers().iter().for_each(|server| server.hang());
    assert_eq!(lease.lost().await, LossReason::Expired);
    assert_eq!(value(&client, "lost_total{reason=\"expired\"}"), 1.0);
    assert!(value(&client, "renewals_total{outcome=\"failed\"}") >= 1.0);
    assert_eq!(value(&client, "leases_held"), 0.0);
    assert_eq!(value(&client, "endpoints_voting"), 0.0);
    let label = &client.endpoints()[0].label;
    assert_eq!(value(&client, &format!("endpoint_state{{endpoint=\"{label}\",state=\"unreachable\"}}")), 1.0);
}

#[tokio::test(start_paused = true)]
async fn work_that_its_caller_dropped_is_no_loss() {
    let (endpoints, recorder) = (MemoryEndpoints::with_seed(3, 3).unwrap(), Recorder::new());
    let builder = Client::builder().memory(&endpoints).ttl(TTL).observer(recorder.clone());
    let client = builder.connect().await.unwrap();
    let work = client.lease("job").run(|_| std::future::pending::<()>());
    tokio::time::timeout(TTL, work).await.unwrap_err();
    tokio::time::sleep(TTL * 2).await;
    assert_eq!(value(&client, "leases_held"), 0.0);
    assert_eq!(value(&client, "hold_duration_seconds_count"), 1.0);
    assert_eq!(value(&client, "lost_total{reason=\"expired\"}"), 0.0);
    // The observer learns of this attempt after everything else.
    drop(client.lease("job").acquire().await.unwrap());
    let asked = Instant::now();
    while recorder.attempts() < 2 {
        assert!(asked.elapsed() < Duration::from_secs(10), "the observer is told of each attempt");
        tokio::task::yield_now().await;
    }
    assert!(recorder.losses.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_reached_nobody_does_not_look_ready() {
    let endpoints = MemoryEndpoints::with_seed(3, 4).unwrap();
    let metrics = Client::builder().memory(&endpoints).connect_lazy().unwrap().metrics();
    assert_eq!((metrics.endpoints_voting(), metrics.endpoints_needed()), (0, 2));
}

#[tokio::test(start_paused = true)]
async fn getters_agree_with_the_text() {
    let endpoints = MemoryEndpoints::with_seed(3, 4).unwrap();
    let client = client(&endpoints).await;
    let metrics = client.metrics();
    let leases = [client.lease("a").acquire().await.unwrap(), client.lease("b").acquire().await.unwrap()];
    let _waiter = tokio::spawn(client.lease("a").wait(TTL * 9).acquire());
    tokio::time::sleep(TTL * 2).await;
    assert_eq!((metrics.leases_held(), metrics.leases_granted(), metrics.waiters()), (2, 2, 1));
    assert_eq!((metrics.endpoints_voting(), metrics.endpoints_needed()), (3, 2));
    endpoints.servers().iter().for_each(|server| server.hang());
    // The automatic renewals wait for the end of the outage, if the waiter notices it first.
    leases[0].renew().await.unwrap_err();
    for lease in &leases {
        lease.lost().await;
    }
    tokio::time::sleep(TTL).await;
    assert!(metrics.renewals_confirmed() >= 6 && metrics.renewals_failed() >= 1, "{metrics}");
    assert_eq!((metrics.leases_held(), metrics.leases_lost()), (0, 2));
    assert_eq!(value(&client, "renewals_total{outcome=\"confirmed\"}"), metrics.renewals_confirmed() as f64);
    assert_eq!(value(&client, "renewals_total{outcome=\"failed\"}"), metrics.renewals_failed() as f64);
    assert_eq!(metrics.renewals_delayed(), 0, "an outage is not the bucket's doing");
}

#[tokio::test(start_paused = true)]
async fn renewals_that_the_token_bucket_delays_are_counted() {
    let client = client(&MemoryEndpoints::with_seed(3, 5).unwrap()).await;
    let metrics = client.metrics();
    let acquire = |number| client.lease(format!("job:{number}")).acquire();
    let few = try_join_all((0..10).map(acquire)).await.unwrap();
    tokio::time::sleep(TTL).await;
    assert_eq!((metrics.renewals_delayed(), metrics.renewal_delay()), (0, Duration::ZERO));

    let on_heartbeat =
        |number| client.lease(format!("job:{number}")).renewal(leasehold::Renewal::OnHeartbeat).acquire();
    let many = try_join_all((10..500).map(on_heartbeat)).await.unwrap();
    let confirmed = metrics.renewals_confirmed();
    try_join_all(many.iter().map(|lease| lease.renew())).await.unwrap();
    assert!(metrics.renewals_confirmed() >= confirmed + 490);
    assert_eq!(metrics.renewals_delayed(), 0, "a manual renewal bypasses the bucket");
    // Most of them are due by then, and wait only for a heartbeat.
    tokio::time::sleep(TTL / 2).await;
    many.iter().for_each(|lease| lease.heartbeat());
    let mut most_due = 0;
    for _ in 0..40 {
        tokio::time::sleep(TTL / 100).await;
        most_due = most_due.max(metrics.renewals_due());
    }
    let (delayed, delay) = (metrics.renewals_delayed(), metrics.renewal_delay());
    assert!((100..=510).contains(&delayed) && (50..=500).contains(&most_due), "{most_due}\n{metrics}");
    let mean = delay / u32::try_from(delayed).unwrap();
    assert!(TTL / 100 < mean && mean < TTL / 4, "{mean:?}");
    assert_eq!(value(&client, "renewals_delayed_total"), delayed as f64);
    assert!((value(&client, "renewal_delay_seconds_total") - delay.as_secs_f64()).abs() < 1e-6);
    assert!(few.iter().chain(&many).all(|lease| lease.is_valid()));
}

#[tokio::test]
async fn clients_that_serve_their_metrics_together_repeat_no_series() {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let (orders, jobs) = (client(&endpoints).await, client(&endpoints).await);
    let _lease = orders.lease("job").acquire().await.unwrap();
    common::eventually("the lease is counted", || orders.metrics().leases_held() == 1).await;
    let odd = "a \"b\"\n";
    let text =
        Metrics::together([("orders", orders.metrics()), (odd, jobs.metrics()), (odd, jobs.metrics())]);
    let series = |text: &str| -> Vec<String> {
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        samples.map(|line| line.rsplit_once(' ').unwrap().0.to_owned()).collect()
    };
    let distinct: BTreeSet<String> = series(&text).into_iter().collect();
    assert_eq!(distinct.len(), 3 * series(&jobs.metrics().to_string()).len());
    assert_eq!(text.matches("# TYPE leasehold_leases_held ").count(), 1);
    assert!(text.contains("leasehold_leases_held{client=\"orders\"} 1\n"), "{text}");
    assert!(text.contains(r#"leasehold_leases_held{client="a \"b\"\n"} 0"#), "{text}");
}

#[tokio::test]
#[ignore = "needs Prometheus: make trials"]
async fn promtool_finds_nothing_wrong() {
    let Some(promtool) = Tool::Promtool.or_skip() else { return };
    let client = client(&MemoryEndpoints::new(3).unwrap()).await;
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
    let together = Metrics::together([("one", client.metrics()), ("two", client.metrics())]);
    for text in [client.metrics().to_string(), together] {
        let mut check =
            Command::new(&promtool).args(["check", "metrics"]).stdin(Stdio::piped()).spawn().unwrap();
        check.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        assert!(check.wait().unwrap().success());
    }
}

#[tokio::test]
async fn the_documentation_lists_every_metric() {
    let page = include_str!("../../../../docs/observability.md");
    let text = client(&MemoryEndpoints::new(3).unwrap()).await.metrics().to_string();
    for family in text.lines().filter_map(|line| line.strip_prefix("# TYPE leasehold_")?.split(' ').next()) {
        assert!(["`", "{"].iter().any(|end| page.contains(&format!("\n| `{family}{end}"))), "{family}");
    }
}
