//! Tests that the diagnosis of a set does not depend on how much it has been used.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold::Client;
use leasehold::internal::admin;

use crate::common;

#[tokio::test(flavor = "multi_thread")]
async fn a_token_from_the_future_is_found_among_all_stripes_or_the_search_is_called_incomplete() {
    let server = common::lone_server();
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(common::REQUEST_TIMEOUT);
    admin::declare_new(builder.clone()).await.unwrap();
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let fill = "for stripe = 0, 4095 do redis.call('SET', 'lh:fence:' .. stripe, ARGV[1]) end";
    server.command(&["EVAL", fill, "0", &format!("{now_s}000000")]).unwrap();
    // Stripes are read in the order of their names.
    server.command(&["SET", "lh:fence:999", &format!("{}000000", now_s + 1_000)]).unwrap();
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
