//! Tests failovers behind stable addresses. Each client has its own proxies, so that the network can split.

use leasehold::internal::admin;
use leasehold::{Client, EndpointState, LossReason};
use leasehold_test_servers::{LinkDirection, LinkFault, Proxy, RedisServers, Server, ServerOptions};

use crate::common;
use crate::support::{
    self, Contest, PATIENCE, TTL, await_state, await_successor, builder, command, replica_of,
};

struct Fixture {
    primaries: RedisServers,
    replicas: Vec<Server>,
    /// For each client, the address of each member.
    ways: [[Proxy; 3]; 2],
    clients: [Client; 2],
}

impl Fixture {
    async fn new() -> Self {
        Self::with(support::options()).await
    }

    async fn with(options: ServerOptions) -> Self {
        let primaries = RedisServers::start_with(options).unwrap();
        let replicas = primaries.servers().iter().map(replica_of).collect::<Vec<_>>();
        let ways = [(); 2]
            .map(|()| primaries.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap()));
        let [one, two] = ways.each_ref().map(|ways| builder(ways.each_ref().map(Proxy::url)));
        admin::declare_new(one.clone().failovers(true)).await.unwrap();
        let clients = [common::connect(one).await, common::connect(two).await];
        // Replicas must have the record, as they do after a moment.
        let has_set = |replica: &Server| command(replica, "GET lh:member").contains("started=1");
        common::eventually("the replicas have the record", || replicas.iter().all(has_set)).await;
        Self { primaries, replicas, ways, clients }
    }

    async fn contest(&self) -> Contest {
        Contest::begin(&self.clients[0], &self.clients[1]).await
    }

    /// Promotes a member's replica. Nobody uses it yet, and it gets no more writes.
    fn promote(&self, member: usize) {
        command(&self.replicas[member], "REPLICAOF NO ONE");
    }

    /// Leads a client's new connections to a member's replica, and ends the old ones.
    fn redirect(&self, client: usize, member: usize) {
        self.ways[client][member].set_target(self.replicas[member].port());
        self.ways[client][member].close_connections();
    }

    fn cut(&self, client: usize, member: usize) {
        self.ways[client][member].begin(LinkDirection::Both, LinkFault::Reset);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_new_primary_does_not_vote_while_the_old_one_may() {
    let fixture = Fixture::new().await;
    // The holder keeps the old primary and the second member. Its rival gets the new primary and the third.
    fixture.promote(0);
    fixture.cut(0, 2);
    let contest = fixture.contest().await;
    fixture.cut(1, 1);
    fixture.redirect(1, 0);
    let (rival, second) = (&fixture.clients[1], fixture.ways[0][1].port().to_string());
    await_state(
        rival,
        0,
        |state| matches!(state, EndpointState::Waiting { reason } if reason.contains(&second)),
    )
    .await;
    // In an ordinary set, the rival has the lease after one quarantine.
    tokio::time::sleep(2 * TTL).await;
    contest.assert_held();

    // The second member gives up the old primary, which the holder still reaches.
    fixture.ways[1][1].end_all();
    await_state(rival, 0, |state| matches!(state, EndpointState::Quarantined { .. } | EndpointState::Ready))
        .await;
    fixture.cut(1, 1);
    contest.take_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_revocation_does_not_count_a_new_primary_while_the_holder_may_use_the_old_one() {
    let mut fixture = Fixture::new().await;
    // Drop the client on the operator's side. It would end the lease, by bringing in the new primary.
    fixture.clients[1] = fixture.clients[0].clone();
    // The holder keeps the old primary and the second member. The operator gets the new primary and the third.
    let held = fixture.clients[0].lease("job").wait(PATIENCE).acquire().await.unwrap();
    common::eventually("all three hold it", || held.votes() == 3).await;
    fixture.promote(0);
    fixture.cut(0, 2);
    fixture.cut(1, 1);
    fixture.redirect(1, 0);
    let operator = builder(fixture.ways[1].each_ref().map(Proxy::url));
    let refused = admin::revoke(&operator, "job", "it is stuck").await.unwrap_err().to_string();
    assert!(refused.contains("the holder may keep the lease"), "{refused}");
    assert!(refused.contains("another server in its place"), "{refused}");
    held.renew().await.unwrap();

    // The second and the third member are a majority without either primary.
    fixture.ways[1][1].end_all();
    admin::revoke(&operator, "job", "it is stuck").await.unwrap();
    assert_eq!(common::soon("the notice", held.lost()).await, LossReason::Revoked);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_continues_while_one_member_after_the_other_fails_over() {
    let mut fixture = Fixture::new().await;
    // This replica lags: it never hears of the lease, or of the first failover.
    fixture.promote(1);
    let contest = fixture.contest().await;

    // The old primary becomes a replica, and keeps its connections.
    command(&fixture.primaries.servers()[0], "FAILOVER");
    common::eventually("the replica is promoted", || fixture.replicas[0].is_primary()).await;
    fixture.ways.iter().for_each(|ways| ways[0].set_target(fixture.replicas[0].port()));
    await_successor(&fixture.clients[0], 0, &fixture.replicas[0]).await;
    contest.assert_held();

    fixture.primaries.server(1).kill().unwrap();
    (0..2).for_each(|client| fixture.redirect(client, 1));
    await_successor(&fixture.clients[0], 1, &fixture.replicas[1]).await;

    // Only the two new primaries are left.
    fixture.primaries.server(2).kill().unwrap();
    contest.renew().await;
    contest.hand_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn after_all_members_failed_over_to_replicas_without_the_lock_the_set_grants_again() {
    let mut fixture = Fixture::new().await;
    (0..3).for_each(|member| fixture.promote(member));
    let contest = fixture.contest().await;
    for member in 0..3 {
        fixture.primaries.server(member).kill().unwrap();
        fixture.redirect(1, member);
    }
    contest.take_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_single_primary_that_was_a_replica_unnoticed_does_not_grant_its_successors_lock_again() {
    let first = Server::start(support::options()).unwrap();
    let mut second = replica_of(&first);
    let refused = builder([first.url()]).connect().await.unwrap_err().to_string();
    assert!(refused.contains("`leasehold members create --failovers --endpoints "), "{refused}");
    admin::declare_new(builder([first.url()]).failovers(true)).await.unwrap();
    // The holder's address follows the failover, and the set learns it beforehand.
    let address = Proxy::start(first.port()).unwrap();
    builder([address.url()]).connect().await.unwrap().shutdown(PATIENCE).await;

    // Nobody calls the first server while it is a replica. Its link then leads nowhere.
    command(&first, "FAILOVER");
    first.await_following(&second).unwrap();
    let nowhere = leasehold_test_servers::ReservedPort::free().unwrap();
    command(&first, &format!("REPLICAOF 127.0.0.1 {}", nowhere.number()));
    address.set_target(second.port());
    let holder = builder([address.url()]).connect().await.unwrap();
    let held = holder.lease("job").wait(PATIENCE).acquire().await.unwrap();
    second.kill().unwrap();
    command(&first, "REPLICAOF NO ONE");

    let rival = builder([first.url()]).connect().await.unwrap();
    let next = rival.lease("job").wait(PATIENCE).acquire().await.unwrap();
    assert!(!held.is_valid() && next.fencing_token() > held.fencing_token(), "{held:?} {next:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_outlasts_the_failover_of_a_cache_whose_replica_has_no_key_left() {
    let fixture = Fixture::with(support::options().cache()).await;
    let contest = fixture.contest().await;
    fixture.promote(0);
    for server in fixture.primaries.servers().iter().chain(&fixture.replicas[..1]) {
        server.evict_all().unwrap();
    }
    (0..2).for_each(|client| fixture.redirect(client, 0));
    await_successor(&fixture.clients[0], 0, &fixture.replicas[0]).await;
    contest.hand_over().await;
}
