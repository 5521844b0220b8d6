//! Tests how the URLs of clusters and Sentinels are read. Nothing connects.

use leasehold::Client;
use leasehold::internal::settings::space;

#[test]
#[ignore = "slow: make test-failovers"]
fn members_are_named_by_their_slots_or_services() {
    let cases = [
        ("redis-cluster://a", r#"["slot/5460", "slot/10922", "slot/16383"]"#),
        (
            "valkey-cluster://u:secret@a:1?node=[::1]:2&slot=9&slot=0&slot=16383",
            r#"["slot/0", "slot/9", "slot/16383"]"#,
        ),
        ("redis-sentinel://a/2?sentinelServiceName=x&sentinelPassword=secret", r#"["sentinel/x"]"#),
    ];
    for (url, labels) in cases {
        let builder = Client::builder().endpoints([url]);
        space(&builder).unwrap();
        let shown = format!("{builder:?}");
        assert!(shown.contains(labels) && !shown.contains("secret"), "{shown}");
    }
}

#[test]
#[ignore = "slow: make test-failovers"]
fn services_of_one_name_differ_by_their_sentinels_in_any_order() {
    let url = |first, second| format!("redis-sentinel://{first}?sentinelServiceName=mymaster&node={second}");
    space(&Client::builder().endpoints([url("a", "b"), url("c", "d"), url("e", "f")])).unwrap();
    let twice =
        space(&Client::builder().endpoints([url("a", "b"), url("b", "a"), url("e", "f")])).unwrap_err();
    assert!(twice.to_string().contains("sentinel/mymaster/a:26379"), "{twice}");
}

#[test]
#[ignore = "slow: make test-failovers"]
fn a_wrong_url_is_refused_with_the_reason_and_without_its_password() {
    let many = format!("redis-cluster://a?{}", "node=b&".repeat(16));
    let cases = [
        ("redis-cluster://a/1", "only database 0"),
        ("redis-cluster://a?slot=1&slot=2", "three different slots"),
        ("redis-cluster://a?slot=1&slot=2&slot=2", "three different slots"),
        ("redis-cluster://a?slot=16384", "0 to 16383"),
        ("redis-cluster://a?password=secret", "not known"),
        ("redis-cluster://a?node=u:secret%40b", "HOST:PORT"),
        ("redis-cluster://u:1?secret@a", "%3F"),
        (&many, "more than 16 nodes"),
        ("redis-sentinel://u:secret@a", "sentinelServiceName"),
        ("redis-sentinel://a?sentinelServiceName=x&sentinelPassword=a&secret", "not known"),
        ("redis-sentinel://a?sentinelServiceName=x&sentinelUsername=u", "no password"),
        ("redis+sentinel://a", "write redis-cluster://"),
    ];
    for (url, reason) in cases {
        let told = space(&Client::builder().endpoints([url])).unwrap_err().to_string();
        assert!(told.contains(reason) && !told.contains("secret"), "{url}: {told}");
    }
    let refused = |builder| space(&builder).unwrap_err().to_string();
    assert!(
        refused(Client::builder().endpoints(["redis-cluster://a", "redis-cluster://b"]))
            .contains("stands alone")
    );
    assert!(
        refused(Client::builder().endpoints(["redis-cluster://a"]).namespace("{lh}")).contains("hash tag")
    );
}
