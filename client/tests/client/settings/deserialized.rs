//! Tests settings that a service reads with serde.

use std::time::Duration;

use leasehold::{Client, LeaseName, Settings, admin};
use serde_json::json;

use crate::common;

#[tokio::test(flavor = "multi_thread")]
async fn settings_become_a_client() {
    let server = common::lone_server();
    server.command(&["ACL", "SETUSER", "ann", "on", ">s3cret", "~shop:*", "&shop:*", "+@all"]).unwrap();
    let text = format!(
        "endpoints = '{}'\nnamespace = 'shop'\nuser = 'ann'\npassword = 's3cret'\nttl_ms = 7000\nwait_ms = 0\n\
         application = 'till'\nconnect_timeout_ms = 10000\nrequest_timeout_ms = 2000",
        server.url()
    );
    let builder = toml::from_str::<Settings>(&text).unwrap().builder().unwrap();
    admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder).await;
    let name = LeaseName::from_text("job").unwrap();
    let lease = client.lease(&name).acquire().await.unwrap();
    assert_eq!(lease.ttl(), Duration::from_secs(7));
    assert!(server.says("CLIENT LIST", "user=ann"));
    assert_eq!(common::locks(&server), ["shop:lock:job"]);
}

#[test]
fn only_the_settings_that_are_present_override_a_builder() {
    let builder = Client::builder().endpoints(["redis://a"]).namespace("shop").wait(Duration::from_secs(3));
    let settings =
        json!({"min_ttl_ms": 1, "max_ttl_ms": 2, "failovers": true, "tls_server_name": "b", "user": null});
    let shown =
        format!("{:?}", serde_json::from_value::<Settings>(settings).unwrap().apply_to(builder).unwrap());
    for part in
        ["a:6379", "shop", "wait: 3s", "min_ttl: 1ms", "max_ttl: 2ms", "failovers: true", "Some(\"b\")"]
    {
        assert!(shown.contains(part), "{part}: {shown}");
    }
}

#[test]
fn no_form_of_the_settings_shows_a_password() {
    let url = "redis://ann:31337@a";
    let shown = |value| match serde_json::from_value::<Settings>(value) {
        Ok(settings) => format!("{settings:?} {settings:#?}"),
        Err(error) => error.to_string(),
    };
    for (value, told) in [
        (json!(url), "a:6379"),
        (json!([url]), "a:6379"),
        (json!({"endpoints": format!("{url},redis://b")}), "b:6379"),
        (json!({"endpoints": ["redis:/ann:31337@a"]}), "?"),
        (json!({"endpoints": {"first": url}}), "expected a list of URLs"),
        (json!({"password": "31337"}), "has_password: true"),
        (json!({"password": 31_337}), "put it in quotes"),
        (json!({"pasword": "31337"}), "unknown field `pasword`"),
    ] {
        let shown = shown(value);
        assert!(shown.contains(told) && !shown.contains("31337"), "{shown}");
    }
}
