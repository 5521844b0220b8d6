//! Tests replicas that are promoted with the record of an earlier set.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{ClientBuilder, EndpointState};
use leasehold_test_servers::{Data, Proxy, RedisServers, Reply, Server};

use crate::common;
use crate::support::{self, TTL, await_state, builder, command, replica_of};

/// Three primaries behind stable addresses, and replicas whose links are down.
struct Fixture {
    primaries: RedisServers,
    replicas: Vec<Server>,
    addresses: [Proxy; 3],
    builder: ClientBuilder,
}

impl Fixture {
    /// The first `behind` members have such a replica.
    async fn new(behind: usize) -> Self {
        let primaries = RedisServers::start_with(support::options()).unwrap();
        let replicas: Vec<Server> = primaries.servers()[..behind].iter().map(replica_of).collect();
        let addresses = primaries.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
        let builder = builder(addresses.each_ref().map(Proxy::url)).failovers(true);
        admin::declare_new(builder.clone().failovers(true)).await.unwrap();
        for replica in &replicas {
            common::eventually("it has the set", || command(replica, "GET lh:member").contains("started=1"))
                .await;
            command(replica, "REPLICAOF NO ONE");
        }
        Self { primaries, replicas, addresses, builder }
    }

    async fn move_set(&self, max_ttl: Duration) -> Duration {
        admin::Operator::LOG
            .move_set(&self.builder, &self.builder.clone().max_ttl(max_ttl), &[])
            .await
            .unwrap()
    }

    /// Lets all primaries restart empty, and a client create a new set.
    async fn lose_set(&mut self) {
        (0..3).for_each(|member| self.primaries.server(member).restart(Data::Discard).unwrap());
        let client = self.builder.clone().auto_create(true).connect().await.unwrap();
        for member in 0..3 {
            await_state(&client, member, is_long_quarantine).await;
        }
    }

    fn promote(&mut self) {
        for (member, replica) in self.replicas.iter().enumerate() {
            self.primaries.server(member).kill().unwrap();
            self.addresses[member].set_target(replica.port());
        }
    }

    /// Checks that the first replica gets its place in the set of the last primary.
    async fn assert_rejoins(&self) {
        let client = self.builder.clone().connect().await.unwrap();
        await_state(&client, 0, is_long_quarantine).await;
        assert_eq!(set_of(&self.replicas[0]), set_of(&self.primaries.servers()[2]));
    }
}

/// Whether a server waits longer than any record of these tests asks for, even if a busy machine looks late.
fn is_long_quarantine(state: &EndpointState) -> bool {
    matches!(state, EndpointState::Quarantined { left, .. } if *left > Duration::from_secs(15))
}

fn set_of(server: &Server) -> String {
    command(server, "GET lh:member").split(' ').nth(3).unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn one_from_before_a_move_rejoins_although_another_member_has_just_restarted() {
    let mut fixture = Fixture::new(1).await;
    fixture.move_set(TTL).await;
    fixture.promote();
    crate::library::load(&fixture.primaries.servers()[1]);
    fixture.assert_rejoins().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn one_from_before_a_loss_of_all_data_rejoins() {
    let mut fixture = Fixture::new(1).await;
    fixture.lose_set().await;
    fixture.promote();
    fixture.assert_rejoins().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn three_that_missed_a_longer_ttl_wait_for_it() {
    let mut fixture = Fixture::new(3).await;
    fixture.move_set(Duration::from_secs(30)).await;
    fixture.promote();
    let client = fixture.builder.clone().connect().await.unwrap();
    for member in 0..3 {
        await_state(&client, member, is_long_quarantine).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn two_from_before_a_loss_of_all_data_need_the_move_that_doctor_advises() {
    let mut fixture = Fixture::new(2).await;
    fixture.lose_set().await;
    fixture.promote();
    let findings = admin::diagnose(&fixture.builder).await.unwrap();
    let advises_move = |finding: &&admin::Finding| {
        format!("{finding:?}").contains("`leasehold members move --endpoints redis://")
    };
    assert_eq!(findings.iter().filter(advises_move).count(), 3, "{findings:#?}");

    // Only a person can know that their old primaries are gone.
    let builder = &fixture.builder;
    let refusal = admin::Operator::LOG.move_set(builder, builder, &[]).await.unwrap_err().to_string();
    let (gone, _) = refusal.split_once("add --gone ").unwrap().1.split_once(", but").unwrap();
    let gone = Vec::from_iter(gone.split(',').map(str::to_owned));
    assert!(admin::Operator::LOG.move_set(builder, builder, &gone).await.unwrap() >= Duration::from_secs(30));
    let client = fixture.builder.clone().connect().await.unwrap();
    for member in 0..3 {
        await_state(&client, member, is_long_quarantine).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn one_that_missed_the_upgrade_and_the_change_for_failovers_waits_for_any_ttl() {
    let primary = Server::start(support::options()).unwrap();
    // Its record does not name a promotion. No client works with this library, so the test makes the set.
    primary.command(&["FUNCTION", "LOAD", crate::library::released(15).text]).unwrap();
    command(&primary, "FCALL lh_new 0");
    let Ok(Reply::Array(look)) = crate::library::call(&primary, "lh_join", &["lh@0", "look"]) else {
        unreachable!()
    };
    let (set, id, port) = ("0123456789abcdef", &look[3], primary.port());
    command(
        &primary,
        &format!("FCALL lh_join 0 lh@0 accept {set} {id} {} {id}@127.0.0.1:{port} -", TTL.as_millis()),
    );
    command(&primary, &format!("FCALL lh_join 0 lh@0 start {set} 0"));
    let replica = replica_of(&primary);
    command(&replica, "REPLICAOF NO ONE");
    let client = builder([replica.url()]).connect().await.unwrap();
    await_state(&client, 0, is_long_quarantine).await;
}
