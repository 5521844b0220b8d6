//! Tests operators' commands: replace, add and remove endpoints, and forget a set that lost its majority.

use crate::common;
use crate::interruption::admit_all;

use std::time::Duration;

use leasehold::internal::admin::{self, AdminError};
use leasehold::{Client, ClientBuilder};
use leasehold_proto::server::library::LIBRARY;
use leasehold_test_servers::{Data, RedisServers};

/// With this, a quarantine lasts two seconds.
const TTL_MAX: Duration = Duration::from_secs(1);

fn builder(urls: &[String]) -> ClientBuilder {
    Client::builder()
        .endpoints(urls)
        .max_ttl(TTL_MAX)
        .ttl(TTL_MAX)
        .connect_timeout(Duration::from_secs(10))
        .request_timeout(common::REQUEST_TIMEOUT)
}

/// Six new servers. The first three form a set.
async fn six() -> (RedisServers, RedisServers, Vec<String>) {
    let (old, new) = (RedisServers::start().unwrap(), RedisServers::start().unwrap());
    let urls: Vec<String> = old.urls().into_iter().chain(new.urls()).collect();
    admin::declare_new(builder(&urls[..3])).await.unwrap();
    for server in new.servers() {
        server.command(&["FUNCTION", "LOAD", LIBRARY]).unwrap();
        server.command(&["FCALL", "lh_new", "0"]).unwrap();
    }
    (old, new, urls)
}

async fn grants(client: &Client, name: &str) {
    let lease = client.lease(name).wait(Duration::from_secs(20)).acquire().await;
    lease.unwrap_or_else(|error| panic!("{error}")).release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_is_replaced_and_held_leases_end_before_others_are_granted() {
    let (_old, _new, urls) = six().await;
    let replaced = [urls[0].clone(), urls[1].clone(), urls[3].clone()];
    let before = common::connect(builder(&urls[..3])).await;
    let held = before.lease("job").acquire().await.unwrap();
    admin::Operator::LOG.move_set(&builder(&urls[..3]), &builder(&replaced), &[]).await.unwrap();

    let after = builder(&replaced).connect().await.unwrap();
    let next = after.lease("job").wait(Duration::from_secs(20)).acquire().await.unwrap();
    assert!(!held.is_valid(), "two holders at once");
    assert!(next.fencing_token() > held.fencing_token());
    next.release().await.unwrap();
    // The old list still contains a majority.
    grants(&before, "by-the-old-list").await;
    common::ready(&after, 3).await;
}

/// These servers take a snapshot only once an hour, so they load what the move saved.
#[tokio::test(flavor = "multi_thread")]
async fn a_moved_set_votes_again_after_all_its_servers_have_restarted() {
    let (mut old, mut new, urls) = six().await;
    for server in old.servers().iter().chain(new.servers()) {
        server.command(&["CONFIG", "SET", "save", "3600 1"]).unwrap();
    }
    let moved = builder(&[urls[0].clone(), urls[1].clone(), urls[3].clone()]);
    admin::Operator::LOG.move_set(&builder(&urls[..3]), &moved, &[]).await.unwrap();
    for server in [old.server(0), new.server(0)] {
        server.restart(Data::Keep).unwrap();
    }
    old.server(1).restart(Data::Keep).unwrap();
    grants(&moved.connect().await.unwrap(), "job").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_grows_and_shrinks_and_no_minority_lives_on() {
    let (_old, _new, urls) = six().await;
    let three = common::connect(builder(&urls[..3])).await;
    admin::Operator::LOG.move_set(&builder(&urls[..3]), &builder(&urls[..5]), &[]).await.unwrap();
    let five = builder(&urls[..5]).connect().await.unwrap();
    let token = five.lease("job").wait(Duration::from_secs(20)).acquire().await.unwrap().fencing_token();
    // Three of five votes are a majority, but two of three members are missing in the other list.
    grants(&three, "other").await;
    admin::Operator::LOG.move_set(&builder(&urls[..5]), &builder(&urls[2..5]), &[]).await.unwrap();
    let moved = builder(&urls[2..5]).connect().await.unwrap();
    let next = moved.lease("job").wait(Duration::from_secs(20)).acquire().await.unwrap();
    assert!(next.fencing_token() > token);
    // If the idle client last looked during the move, it says that the move has not ended, until it looks again.
    let refusal = async || three.lease("job").wait(Duration::ZERO).acquire().await.unwrap_err().to_string();
    let begun = std::time::Instant::now();
    loop {
        let told = refusal().await;
        if told.contains(&urls[4]) && !told.contains(&urls[0]) {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "the new list is not named: {told}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_moves_while_too_few_members_answer() {
    let (mut old, _new, urls) = six().await;
    old.server(0).kill().unwrap();
    old.server(1).kill().unwrap();
    let quick = |urls: &[String]| builder(urls).connect_timeout(Duration::from_secs(3));
    let error =
        admin::Operator::LOG.move_set(&quick(&urls[..3]), &quick(&urls[2..5]), &[]).await.unwrap_err();
    assert!(matches!(error.error, AdminError::Move(_)) && error.to_string().contains("--gone"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_endpoints_are_replaced_by_the_operators_word() {
    let (mut old, _new, urls) = six().await;
    old.server(2).kill().unwrap();
    let gone = [format!("127.0.0.1:{}", old.servers()[2].port())];
    let replaced = [urls[0].clone(), urls[1].clone(), urls[3].clone()];
    let quick = |urls: &[String]| builder(urls).connect_timeout(Duration::from_secs(3));
    admin::Operator::LOG.move_set(&quick(&urls[..3]), &quick(&replaced), &gone).await.unwrap();
    grants(&builder(&replaced).connect().await.unwrap(), "job").await;
}

/// Two servers without persistence restart at the same time. All members answer, so with `auto_create` the set recovers
/// without an operator.
#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_lost_two_of_three_heals_while_all_answer() {
    let (mut old, _new, urls) = six().await;
    let client = common::connect(builder(&urls[..3]).auto_create(true)).await;
    for index in 0..2 {
        old.server(index).kill().unwrap();
    }
    for index in 0..2 {
        old.server(index).restart(Data::Discard).unwrap();
    }
    // One member's record may be out of date, so the two wait for the longest TTL of any set.
    drop(client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_reaches_no_old_member_needs_the_operators_word_and_waits_for_any_ttl() {
    let (mut old, _new, urls) = six().await;
    let gone = old.servers().each_ref().map(|server| format!("127.0.0.1:{}", server.port()));
    (0..3).for_each(|index| old.server(index).kill().unwrap());
    let quick = |urls: &[String]| builder(urls).connect_timeout(Duration::from_secs(3));
    let error = admin::Operator::LOG.move_set(&quick(&urls[..3]), &quick(&urls[3..]), &[]).await.unwrap_err();
    assert!(error.to_string().contains("--gone"), "{error}");
    let pause = admin::Operator::LOG.move_set(&quick(&urls[..3]), &quick(&urls[3..]), &gone).await.unwrap();
    assert!(pause >= Duration::from_secs(30), "{pause:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_cannot_save_does_not_forget_its_set() {
    let (old, _new, urls) = six().await;
    old.servers()[0].command(&["SAVE"]).unwrap();
    old.servers()[0].command(&["ACL", "SETUSER", "default", "-bgsave"]).unwrap();
    let error = admin::Operator::LOG.forget(&builder(&urls[..3])).await.unwrap_err();
    assert!(error.to_string().contains("a restart could bring back older data"), "{error}");
    assert!(admin::members(&builder(&urls[..3])).await.unwrap().iter().all(|report| report.votes));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_whose_other_members_are_gone_is_forgotten_and_made_anew() {
    let (mut old, _new, urls) = six().await;
    old.server(0).kill().unwrap();
    old.server(1).kill().unwrap();
    admin::Operator::LOG.forget(&builder(&urls[2..3])).await.unwrap();
    admit_all(builder(&urls[2..5])).await;
}
