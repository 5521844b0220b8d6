//! Tests operators' commands while clients run. A client gives each empty server a set, whenever it finds one.

use std::time::Duration;

use leasehold::internal::admin::{self, AdminError};
use leasehold::{Client, ClientBuilder};
use leasehold_proto::{JoinReply, JoinRequest};
use leasehold_test_servers::{
    Data, Delay, LinkDirection, LinkFault, Proxy, RedisServers, Server, ServerOptions,
};

use crate::interruption::{admit_all, interrupt};
use crate::{common, library};

fn look(server: &Server) -> JoinReply {
    library::join(server, &JoinRequest::Look).unwrap()
}

/// Checks that all servers have started in one set, which a move has made.
fn assert_moved(servers: &RedisServers) {
    let replies = servers.servers().each_ref().map(look);
    let record = replies[0].record.as_ref().unwrap();
    let is_member = |reply: &JoinReply| reply.voter.is_some() && reply.record.as_ref() == Some(record);
    assert!(!record.from.is_empty() && replies.iter().all(is_member), "{replies:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_replaces_the_set_that_a_client_creates_meanwhile() {
    let ((old, holder), new) = (common::connected().await, RedisServers::start().unwrap());
    let held = holder.lease("job").acquire().await.unwrap();
    let (from, to) = (common::builder(&old), common::builder(&new));
    let pause = interrupt(to.clone(), |operator| operator.move_set(&from, &to, &[])).await.unwrap();
    assert_moved(&new);
    assert!(pause >= Duration::from_secs(30), "{pause:?}");
    held.renew().await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_goes_on_after_a_client_has_restored_an_empty_member() {
    let mut servers = common::servers().await;
    servers.server(2).restart(Data::Discard).unwrap();
    let builder = common::builder(&servers);
    interrupt(builder.clone(), |operator| operator.move_set(&builder, &builder, &[])).await.unwrap();
    assert_moved(&servers);
}

/// Runs a command on an empty server over a slow link. Once `has_begun`, that link stalls until a client has made an ordinary
/// set. On a busy machine, the command may still win. Returns its outcome, and whether the set is made for failovers.
async fn overtake<T>(
    command: impl AsyncFnOnce(ClientBuilder) -> T,
    has_begun: impl Fn(&Server) -> bool,
) -> (T, bool) {
    let server = Server::start(ServerOptions::default()).unwrap();
    library::load(&server);
    let link = Proxy::start(server.port()).unwrap();
    link.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(Duration::from_millis(100))));
    let builder = |url: String| {
        let builder = Client::builder().endpoints([url]).request_timeout(common::REQUEST_TIMEOUT);
        builder.connect_timeout(Duration::from_secs(20))
    };
    let client = async {
        common::eventually("the command has begun", || has_begun(&server)).await;
        link.begin(LinkDirection::Both, LinkFault::Stall);
        admit_all(builder(server.url())).await;
        link.end_all();
    };
    let (outcome, ()) = tokio::join!(command(builder(link.url())), client);
    (outcome, look(&server).record.unwrap().failovers)
}

#[tokio::test(flavor = "multi_thread")]
async fn failovers_are_switched_on_in_the_set_that_a_client_creates_meanwhile() {
    let switch_on = async |builder: ClientBuilder| admin::Operator::LOG.set_failovers(&builder, true).await;
    let (outcome, failovers) = overtake(switch_on, |server| server.says("EXISTS lh:member", "1")).await;
    assert!(matches!(outcome, Ok(Some(_))) && failovers, "{outcome:?}, failovers: {failovers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_for_failovers_fails_if_a_client_has_made_an_ordinary_set() {
    let (outcome, failovers) = overtake(
        |builder: ClientBuilder| admin::declare_new(builder.failovers(true)),
        |server| look(server).is_declared,
    )
    .await;
    let is_refused = matches!(outcome, Err(AdminError::NotNew { .. }));
    assert!(if failovers { outcome.is_ok() } else { is_refused }, "{outcome:?}, failovers: {failovers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_the_list_from_before_a_move_founds_no_rival_on_its_emptied_server() {
    let mut servers = RedisServers::start().unwrap();
    let (all, first) =
        (common::builder(&servers), common::builder(&servers).endpoints([servers.servers()[0].url()]));
    let first = first.auto_create(true);
    admin::declare_new(first.clone()).await.unwrap();
    let earlier = first.clone().connect().await.unwrap();
    admin::Operator::LOG.move_set(&first, &all, &[]).await.unwrap();
    let later = first.connect_lazy().unwrap();
    let until_refused = async |client: &Client, words: &str| {
        while !client.lease("job").try_acquire().await.unwrap_err().to_string().contains(words) {}
    };
    for client in [&earlier, &later] {
        common::soon("it sees the new set", until_refused(client, "leads to no majority")).await;
    }

    servers.server(0).restart(Data::Discard).unwrap();
    for client in [&earlier, &later] {
        common::soon("it is told to correct its list", until_refused(client, "correct the list")).await;
    }
    assert_eq!(look(&servers.servers()[0]).record, None);
}
