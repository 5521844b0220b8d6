//! Tests that the diagnosis of a set does not depend on how much it has been used.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold::Client;
use leasehold::internal::admin;

use crate::common;

#[tokio::test(flavor = "multi_thread")]
async fn a_token_from_the_future_is_found_and_a_search_without_a_scan_is_called_incomplete() {
    let server = common::lone_server();
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(common::REQUEST_TIMEOUT);
    admin::declare_new(builder.clone()).await.unwrap();
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    common::draw_until(&server, "job", (now_s + 1_000) * 1_000_000);
    let findings = async || format!("{:?}", admin::diagnose(&builder).await.unwrap());
    let found = findings().await;
    assert!(found.contains("its tokens are") && !found.contains("not all"), "{found}");

    server.command(&["ACL", "SETUSER", "default", "-scan"]).unwrap();
    let found = findings().await;
    assert!(
        found.contains("not all of its keys were checked") && found.contains("as the operator"),
        "{found}"
    );
}
