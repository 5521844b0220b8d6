//! Tests that errors begin with their cause, and that a program can decide without reading them.

use std::time::Duration;

use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{
    AcquireError, Client, ConnectError, ExpiryCause, HeldBy, LossReason, ReasonKind, ReleaseError, Renewal,
};
use leasehold_test_servers::{Server, ServerOptions};

use crate::common;

async fn in_memory() -> (MemoryEndpoints, Client) {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    client.wait_until_all_vote(Duration::from_secs(1)).await.unwrap();
    (endpoints, client)
}

#[tokio::test(start_paused = true)]
async fn the_endpoints_that_failed_come_first_and_share_their_reason() {
    let (endpoints, client) = in_memory().await;
    endpoints.servers()[1..].iter().for_each(MemoryServer::disconnect);
    let error = client.lease("job").acquire().await.unwrap_err();
    assert!(error.is_unavailable() && error.is_retryable() && !error.is_invalid());
    let asking = client.holder("job").await.unwrap_err();
    assert!(asking.is_retryable());
    let connecting = client.wait_until_all_vote(Duration::from_secs(1)).await.unwrap_err();
    assert!(connecting.is_retryable() && !ConnectError::Forked.is_retryable());
    for text in [error.to_string(), asking.to_string(), connecting.to_string()] {
        assert!(text.starts_with("memory:1, memory:2: unreachable: disconnected; "), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_lease_names_its_cause_even_when_that_has_passed() {
    let cases: [(_, fn(&MemoryServer), _); 4] = [
        (Renewal::OnHeartbeat, |_| {}, "did not call heartbeat()"),
        (Renewal::Manual, |_| {}, "did not call renew()"),
        (Renewal::Auto, MemoryServer::restart, "it restarted"),
        (Renewal::OnHeartbeat, MemoryServer::disconnect, "paused, slow or cut off"),
    ];
    for (renewal, fault, cause) in cases {
        let (endpoints, client) = in_memory().await;
        let lease = client.lease("expiring").renewal(renewal).acquire().await.unwrap();
        lease.heartbeat();
        endpoints.servers()[1..].iter().for_each(fault);
        assert_eq!((lease.explain_loss(), lease.lost().await), (None, LossReason::Expired));
        tokio::time::sleep(Duration::from_secs(60)).await;
        for text in [lease.explain_loss().unwrap(), lease.release().await.unwrap_err().to_string()] {
            assert!(text.contains(cause) && text.contains("paused") == cause.contains("paused"), "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_new_quarantine_is_named_by_the_first_error() {
    let (endpoints, client) = in_memory().await;
    let earlier = Vec::from_iter(endpoints.servers().iter().map(MemoryServer::snapshot));
    for (is_restarted, reason) in
        [(true, "it restarted"), (false, "older data returned"), (true, "it restarted")]
    {
        // No call sees the first quarantine end.
        tokio::time::sleep(Duration::from_secs(40)).await;
        for (server, earlier) in endpoints.servers().iter().zip(&earlier) {
            server.set_latency(Duration::from_millis(20)..=Duration::from_millis(20));
            if is_restarted { server.restart() } else { server.replace_data(earlier) }
        }
        let error = client.lease("job").try_acquire().await.unwrap_err().to_string();
        assert!(error.split("; ").next().unwrap().contains(reason), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_is_told_from_a_wrong_request() {
    let (endpoints, client) = in_memory().await;
    assert!(client.lease("").acquire().await.unwrap_err().is_invalid());
    let lease = client.lease("job").acquire().await.unwrap();
    endpoints.servers().iter().for_each(MemoryServer::disconnect);
    assert!(!lease.validate().await.unwrap_err().is_lost() && !lease.renew().await.unwrap_err().is_lost());
    lease.lost().await;
    assert!(lease.validate().await.unwrap_err().is_lost() && lease.renew().await.unwrap_err().is_lost());
    assert!(lease.release().await.unwrap_err().is_lost());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_password_needs_an_operator_and_a_missing_server_does_not_whatever_its_name() {
    let server = Server::start(ServerOptions::default().setting("requirepass", "word")).unwrap();
    let refusing = format!("redis://127.0.0.1:{}", server.port());
    let missing = |name: &str| format!("unix://{}/{name}", server.dir().display());
    for (urls, needs_operator) in [
        (vec![refusing.clone()], true),
        (vec![missing("certificate-WRONGPASS")], false),
        (vec![refusing, missing("a"), missing("b")], false),
    ] {
        let client = Client::builder().endpoints(&urls).connect_lazy().unwrap();
        let has_tried =
            || client.endpoints().iter().all(|status| status.state != leasehold::EndpointState::Connecting);
        common::eventually("each endpoint has given its reason", has_tried).await;
        assert_eq!(client.needs_operator(), needs_operator, "{client:?}");
        assert_eq!(client.is_denied(), needs_operator, "{client:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_client_is_shown_a_way_around_a_quarantine() {
    let servers = leasehold_test_servers::RedisServers::start().unwrap();
    let builder = common::builder(&servers);
    leasehold::admin::create_set(&builder).await.unwrap();
    for creates in [true, false] {
        let client = builder.clone().auto_create(creates).connect().await.unwrap();
        let error = client.lease("job").wait(Duration::from_secs(1)).acquire().await.unwrap_err().to_string();
        assert!(error.contains("Wait for longer than") && !error.contains("fresh namespace"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_endpoint_has_the_kind_of_its_reason_whatever_its_words_are() {
    let (endpoints, client) = in_memory().await;
    endpoints.servers()[1..].iter().for_each(MemoryServer::restart);
    client.lease("job").wait(Duration::from_secs(1)).acquire().await.unwrap_err();
    endpoints.servers()[0].refuse("granted in quarantine (while recording the start)");
    endpoints.servers()[1].disconnect();
    // Two answers decide, so each of the other two servers is the faster one once.
    for (fast, slow) in [(0, 2), (2, 0)] {
        let delay = Duration::from_millis(50);
        endpoints.servers()[fast].set_latency(Duration::ZERO..=Duration::ZERO);
        endpoints.servers()[slow].set_latency(delay..=delay);
        let error = client.lease("job").wait(Duration::from_secs(1)).acquire().await.unwrap_err();
        let AcquireError::NoQuorum { endpoints, start_may_count: false, .. } = &error else {
            panic!("{error}")
        };
        let text = error.to_string();
        assert_eq!(endpoints.0[1].kind, ReasonKind::Unanswered, "{text}");
        assert_eq!(endpoints.0[fast].kind == ReasonKind::Quarantined, fast == 2, "{text}");
        assert!(fast == 2 || text.contains("granted in quarantine"), "{text}");
        assert!(!text.contains("Wait for longer") && !text.contains("may count"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_held_lease_says_by_whom() {
    let (endpoints, client) = in_memory().await;
    let other = Client::builder().memory(&endpoints).connect().await.unwrap();
    let _held = (
        client.lease("job").acquire().await.unwrap(),
        client.lease("import.1").and("import.2").acquire().await.unwrap(),
    );
    for (request, expected) in [
        (client.lease("job"), HeldBy::ThisClient),
        (other.lease("job"), HeldBy::OtherClient),
        (other.lease("import").holders(2), HeldBy::AllSlots(2)),
    ] {
        let error = request.try_acquire().await.unwrap_err();
        assert!(matches!(error, AcquireError::Held { by, .. } if by == expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_keeps_its_own_cause_when_the_name_is_lost_again() {
    let (_endpoints, client) = in_memory().await;
    let mut errors = Vec::new();
    for renewal in [Renewal::OnHeartbeat, Renewal::Manual] {
        let lease = client.lease("job").renewal(renewal).acquire().await.unwrap();
        lease.lost().await;
        errors.push(lease.release().await.unwrap_err());
    }
    assert!(matches!(errors[0], ReleaseError::Lost { cause: Some(ExpiryCause::NoHeartbeat), .. }));
    assert!(matches!(errors[1], ReleaseError::Lost { cause: Some(ExpiryCause::NoRenewal), .. }));
    assert!(errors[0].to_string().contains("heartbeat()"), "{errors:?}");
}
