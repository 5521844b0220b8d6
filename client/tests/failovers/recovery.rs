//! Tests sets that recover without an operator, and what `doctor` says of those that cannot.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{ClientBuilder, EndpointState};
use leasehold_test_servers::{Data, Server};

use crate::common;
use crate::support::{self, await_state, builder, command, replica_of, start_cluster};

async fn findings(builder: &ClientBuilder) -> String {
    format!("{:#?}", admin::diagnose(builder).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn with_consent_a_client_makes_a_set_of_an_empty_primary_that_waits_for_any_ttl() {
    let mut primary = Server::start(support::options()).unwrap();
    let replica = replica_of(&primary);
    admin::declare_new(builder([primary.url()]).failovers(true)).await.unwrap();
    primary.restart(Data::Discard).unwrap();
    replica.await_following(&primary).unwrap();

    let creating = builder([primary.url()]).auto_create(true);
    let refused = creating.clone().connect().await.unwrap_err().to_string();
    assert!(refused.contains("ClientBuilder::failovers"), "{refused}");
    let consenting = creating.failovers(true);
    let client = consenting.clone().connect().await.unwrap();
    // This client's own longest TTL would give five seconds.
    let is_long = |state: &EndpointState| matches!(state, EndpointState::Quarantined { left, .. } if *left > Duration::from_secs(10));
    await_state(&client, 0, is_long).await;
    assert!(admin::members(&consenting).await.unwrap()[0].failovers);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn consent_is_not_advised_once_a_client_has_made_an_ordinary_set() {
    let primary = Server::start(support::options()).unwrap();
    let builder = builder([primary.url()]);
    admin::declare_new(builder.clone()).await.unwrap();
    let _replica = replica_of(&primary);

    let consenting = builder.clone().failovers(true);
    let is_refused = || primary.command(&["FCALL", "lh_ready", "0"]).is_err();
    common::eventually("it has seen its replica", is_refused).await;
    let refused = consenting.connect().await.unwrap_err().to_string();
    assert!(refused.contains("`leasehold members failovers on --endpoints "), "{refused}");
    assert!(!refused.contains("ClientBuilder::failovers") && !refused.contains("members new"), "{refused}");
    admin::Operator::LOG.set_failovers(&builder, true).await.unwrap();
    let client = common::connect(builder).await;
    drop(client.lease("job").wait(support::PATIENCE).acquire().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_whose_slot_is_migrating_is_not_shown_as_voting() {
    let cluster = start_cluster(1, false, 1);
    let builder = builder([cluster.url()]);
    admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder.clone()).await;
    let [source, target] = cluster.nodes() else { unreachable!() };
    command(source, &format!("CLUSTER SETSLOT 5460 MIGRATING {}", command(target, "CLUSTER MYID")));

    let found = admin::diagnose(&builder).await.unwrap();
    assert!(found[0].is_fault && found[0].finding.contains("its slot is migrating"), "{found:?}");
    let votes: Vec<bool> =
        admin::members(&builder).await.unwrap().iter().map(|report| report.votes).collect();
    assert_eq!(votes, [false, true, true]);
    await_state(&client, 0, |state| matches!(state, EndpointState::Quarantined { .. })).await;
    command(source, "CLUSTER SETSLOT 5460 STABLE");
    await_state(&client, 0, |state| *state == EndpointState::Ready).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn doctor_names_a_member_without_a_replica_and_a_user_without_channels() {
    let primary = Server::start(support::options()).unwrap();
    let replica = replica_of(&primary);
    // The server keeps no data, which would be a finding too.
    let builder = builder([primary.url()]).auto_create(true);
    admin::declare_new(builder.clone().failovers(true)).await.unwrap();
    assert_eq!(findings(&builder).await, "[]");

    drop(replica);
    common::eventually("it is gone", || primary.says("INFO replication", "connected_slaves:0")).await;
    assert!(findings(&builder).await.contains("it has no replica"));
    for rule in ["resetchannels", "allchannels -subscribe", "+subscribe -publish"] {
        command(&primary, &format!("ACL SETUSER default {rule}"));
        let found = findings(&builder).await;
        assert!(found.contains("waiters are not woken") && found.contains("&lh:*"), "{rule}: {found}");
    }
}
