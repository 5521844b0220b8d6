//! Tests how operators make a set fit for failovers, undo that, and end the wait for a member that is gone.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, EndpointState};
use leasehold_proto::Member;
use leasehold_test_servers::{Data, RedisServers};

use crate::support::{self, TTL, await_state, builder, command, replica_of};
use crate::{common, library};

async fn grant(client: &Client) {
    client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn failovers_are_switched_on_for_a_set_with_a_replica_and_off_without() {
    let servers = RedisServers::start_with(support::options()).unwrap();
    let builder = builder(servers.urls());
    admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder.clone()).await;
    let replica = replica_of(&servers.servers()[0]);
    let names_command =
        |state: &EndpointState| state.to_string().contains("`leasehold members failovers on --endpoints ");
    let newcomer = builder.clone().connect().await.unwrap();
    await_state(&newcomer, 0, names_command).await;

    let partial = admin::Operator::LOG
        .set_failovers(&builder.clone().endpoints([servers.servers()[0].url()]), true)
        .await;
    assert!(partial.unwrap_err().to_string().contains("list exactly the members"));
    let pause = admin::Operator::LOG.set_failovers(&builder.clone().max_ttl(5 * TTL), true).await.unwrap();
    assert!(pause.unwrap() < 2 * TTL, "the set keeps its longest TTL: {pause:?}");
    assert_eq!(admin::Operator::LOG.set_failovers(&builder, true).await.unwrap(), None);
    let record = command(&replica, "GET lh:member");
    assert!(record.contains("started=1"), "the replica has the new set when the command returns: {record}");
    // Released clients parse each part of the list as a member.
    let members = record.split(' ').find_map(|field| field.strip_prefix("members=")).unwrap();
    assert!(members.split(',').any(|member| Member::parse(member).is_none()), "{members}");
    grant(&client).await;
    await_state(&client, 0, |state| *state == EndpointState::Ready).await;

    let refused = admin::Operator::LOG.set_failovers(&builder, false).await.unwrap_err().to_string();
    assert!(refused.contains("it has a replica"), "{refused}");
    grant(&client).await;
    drop(replica);
    common::eventually("it is gone", || {
        command(&servers.servers()[0], "INFO replication").contains("slaves:0")
    })
    .await;
    admin::Operator::LOG.set_failovers(&builder, false).await.unwrap().unwrap();
    assert!(admin::members(&builder).await.unwrap().iter().all(|report| !report.failovers));
    grant(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn an_upgrade_of_the_library_keeps_the_roster() {
    let servers = RedisServers::start().unwrap();
    let builder = builder(servers.urls());
    admin::declare_new(builder.clone().failovers(true).function_library(library::last_release()))
        .await
        .unwrap();
    common::connect(builder.clone()).await.lease("job").acquire().await.unwrap().release().await.unwrap();
    let next = common::connect(builder.function_library(library::next_version())).await;
    next.lease("job").acquire().await.unwrap().release().await.unwrap();
    assert!(servers.servers().iter().all(|server| command(server, "FCALL lh_ready 0") == "ready"));
}

/// A set in which the third member is gone, and the second has become a new process.
async fn waiting_set() -> (RedisServers, Client) {
    let mut servers = RedisServers::start().unwrap();
    admin::declare_new(builder(servers.urls()).failovers(true)).await.unwrap();
    let client = common::connect(builder(servers.urls())).await;
    servers.server(2).kill().unwrap();
    library::load(&servers.servers()[1]);
    let gone = format!(
        "reach 127.0.0.1:{}; once it is off for good, replace it by an empty server",
        servers.servers()[2].port()
    );
    await_state(&client, 1, |state| state.to_string().contains(&gone)).await;
    let findings = format!("{:?}", admin::diagnose(&builder(servers.urls())).await.unwrap());
    assert!(findings.contains(&gone), "{findings}");
    let refusal = servers.servers()[1].command(&["FCALL", "lh_ready", "0"]).unwrap_err();
    assert!(refusal.to_string().contains("NOTREADY"), "{refusal}");
    (servers, client)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn an_empty_server_in_place_of_a_missing_member_ends_the_wait() {
    let (mut servers, client) = waiting_set().await;
    servers.server(2).restart(Data::Discard).unwrap();
    grant(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_move_without_a_missing_member_ends_the_wait() {
    let ((servers, client), other) = (waiting_set().await, common::lone_server());
    library::load(&other);
    command(&other, "FCALL lh_new 0");
    let [first, second, third] = servers.urls();
    let to = builder([first, second, other.url()]);
    admin::Operator::LOG
        .move_set(&builder(servers.urls()), &to, &[third.replace("redis://", "")])
        .await
        .unwrap();
    assert!(
        admin::members(&to).await.unwrap().iter().all(|report| report.failovers),
        "it stays as it was made"
    );
    grant(&client).await;
}
