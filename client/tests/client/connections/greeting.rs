//! A connection sends its login, its choice of a database and its first look in one write.

use std::time::Duration;

use leasehold::Client;
use leasehold::internal::admin;
use leasehold_test_servers::{LinkDirection, LinkFault, Proxy, Server};

use crate::{common, library};

async fn server_with_set() -> Server {
    let server = common::lone_server();
    admin::declare_new(Client::builder().endpoints([server.url()])).await.unwrap();
    server.ask("CONFIG RESETSTAT").unwrap();
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_admitted_by_the_replies_to_its_first_write() {
    let server = common::lone_server();
    let link = Proxy::start(server.port()).unwrap();
    // The first client with another address would tell it to the server.
    admin::declare_new(Client::builder().endpoints([link.url()])).await.unwrap();
    server.ask("CONFIG RESETSTAT").unwrap();
    let stall = link.begin(LinkDirection::ToNode, LinkFault::Stall);
    let builder = Client::builder().endpoints([link.url()]).connect_timeout(Duration::from_secs(60));
    let client = builder.connect_lazy().unwrap();
    let has_one_call = || server.says("INFO commandstats", "cmdstat_fcall:calls=1,");
    common::eventually("the look arrives before any reply", has_one_call).await;
    link.end(stall);
    common::ready(&client, 1).await;
    assert!(has_one_call(), "{:?}", server.ask("INFO commandstats"));
}

/// The server runs the look all the same, as its default user, who needs no password here.
#[tokio::test(flavor = "multi_thread")]
async fn the_look_after_a_failed_login_or_selection_writes_nothing_and_admits_nobody() {
    let (blank, member) = (common::lone_server(), server_with_set().await);
    library::load(&blank);
    for server in [&blank, &member] {
        let stranger = server.url().replace("://", "://nobody:wrong@");
        for (url, cause) in [(stranger, "WRONGPASS"), (server.url() + "/99", "DB index is out of range")] {
            let error = common::refused(Client::builder().endpoints([url])).await.to_string();
            assert!(error.contains(cause), "{error}");
        }
        assert!(
            server.says("INFO commandstats", "cmdstat_fcall")
                && !server.says("INFO commandstats", "cmdstat_set:")
        );
    }
    assert_eq!(blank.ask("DBSIZE").unwrap(), "0");
}
