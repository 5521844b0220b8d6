//! Tests Sentinels that disagree or are gone. A set of one shows what a client decides, because no roster corrects it.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, EndpointState};
use leasehold_test_servers::{Data, LinkDirection, LinkFault, Proxy, ReservedPort, Sentinel, Server};

use crate::support::{PATIENCE, await_state, builder, command, is_untouched};
use crate::{common, library};

/// A Sentinel that names a primary, and never replaces it.
fn naming(primary: &Server) -> Sentinel {
    Sentinel::start(&[("a", primary)], Duration::from_secs(600)).unwrap()
}

fn url(first: &Sentinel, others: &[u16]) -> [String; 1] {
    [others.iter().fold(first.url("a"), |url, port| format!("{url}&node=127.0.0.1:{port}"))]
}

async fn take_lease(client: &Client) {
    client.lease("job").wait(PATIENCE).acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_majority_of_the_urls_sentinels_decides_and_fewer_only_if_they_agree() {
    let (old, new) = (common::lone_server(), common::lone_server());
    let (stale, good) = (naming(&old), [naming(&new), naming(&new)]);
    let ways = good.each_ref().map(|sentinel| Proxy::start(sentinel.port()).unwrap());
    let ports = ways.each_ref().map(Proxy::port);
    admin::declare_new(builder(url(&stale, &ports)).failovers(true)).await.unwrap();
    take_lease(&common::connect(builder(url(&stale, &ports))).await).await;

    // Listing a Sentinel twice gives it no second vote.
    ways[1].begin(LinkDirection::Both, LinkFault::Partition);
    let told = common::refused(builder(url(&stale, &[stale.port(), ports[0], ports[1]]))).await.to_string();
    assert!(
        told.contains("no majority of its 3 Sentinels") && told.contains(&old.port().to_string()),
        "{told}"
    );
    assert!(is_untouched(&old));

    ways[0].begin(LinkDirection::Both, LinkFault::Partition);
    take_lease(&common::connect(builder(url(&good[0], &ports))).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn doctor_names_sentinels_that_are_stale_gone_or_too_few() {
    let (old, new) = (common::lone_server(), common::lone_server());
    let (stale, good, gone) = (naming(&old), [naming(&new), naming(&new)], ReservedPort::free().unwrap());
    admin::declare_new(builder(url(&good[0], &[])).failovers(true)).await.unwrap();
    let cases = [
        (vec![good[1].port(), stale.port()], format!("{}: it names another primary", stale.port())),
        (vec![good[1].port(), gone.number()], format!("{}: Connection refused", gone.number())),
        (vec![good[1].port()], "fewer than three".to_owned()),
    ];
    for (others, words) in cases {
        let mut findings = admin::diagnose(&builder(url(&good[0], &others))).await.unwrap();
        findings.retain(|found| found.finding.contains("Sentinel"));
        assert!(
            matches!(&findings[..], [one] if one.finding.contains(&words) && !one.is_fault),
            "{findings:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_client_that_had_only_the_stale_sentinel_leaves_its_primary_when_the_others_answer() {
    let (old, new) = (common::lone_server(), common::lone_server());
    let (stale, good) = (naming(&old), [naming(&new), naming(&new)]);
    let ways = good.each_ref().map(|sentinel| Proxy::start(sentinel.port()).unwrap());
    for (way, sentinel) in ways.iter().zip([&stale, &good[0]]) {
        way.begin(LinkDirection::Both, LinkFault::Reset);
        admin::declare_new(builder(url(sentinel, &[])).failovers(true)).await.unwrap();
    }
    let _client = common::connect(builder(url(&stale, &ways.each_ref().map(Proxy::port)))).await;
    let is_used = |server: &Server| command(server, "CLIENT LIST").contains("cmd=fcall");
    common::eventually("it uses the old primary", || is_used(&old)).await;
    ways.iter().for_each(Proxy::end_all);
    common::eventually("it has moved", || is_used(&new) && !is_used(&old)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn without_sentinels_a_client_reconnects_only_to_the_same_process_and_gives_it_no_new_place() {
    let mut primary = common::lone_server();
    let sentinel = naming(&primary);
    let way = Proxy::start(sentinel.port()).unwrap();
    let builder =
        builder([sentinel.url("a").replace(&format!(":{}?", sentinel.port()), &format!(":{}?", way.port()))]);
    admin::declare_new(builder.clone().failovers(true)).await.unwrap();
    let client = common::connect(builder).await;
    let says = |words: &'static str| move |state: &EndpointState| state.to_string().contains(words);

    way.begin(LinkDirection::Both, LinkFault::Reset);
    command(&primary, "CLIENT KILL TYPE normal");
    take_lease(&client).await;

    // The server loses its roster, and could vote again only with a new one.
    library::load(&primary);
    await_state(&client, 0, says("may have replaced this primary")).await;
    let not_ready = library::call(&primary, "lh_ready", &[]).unwrap_err();
    assert!(not_ready.contains("do not count this process yet"), "{not_ready}");
    way.end_all();
    take_lease(&client).await;

    way.begin(LinkDirection::Both, LinkFault::Reset);
    primary.restart(Data::Discard).unwrap();
    let has_looked_twice = || {
        let calls = command(&primary, "INFO commandstats");
        calls.contains("cmdstat_select") && !calls.contains("cmdstat_select:calls=1,")
    };
    common::eventually("it has found the new process, and left it", has_looked_twice).await;
    assert!(is_untouched(&primary) && says("Sentinel 127.0.0.1")(&client.endpoints()[0].state));
}
