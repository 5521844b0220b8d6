//! Tests that a URL which was written for redis-py means the same here, or that the difference is told.

use leasehold::Client;
use leasehold::internal::settings;

#[test]
fn a_trailing_slash_and_empty_options_change_nothing() {
    let plain = settings::endpoint("rediss://a/2").unwrap();
    for rest in ["/", "/?ssl_ca_certs=", "?db=&password=&ssl_certfile=&ssl_keyfile="] {
        assert_eq!(settings::endpoint(&format!("rediss://a/2{rest}")).unwrap(), plain);
    }
}

#[test]
fn the_login_may_be_among_the_options() {
    for (url, user, password) in [
        ("redis://a?password=x%26y+z", None, "x&y z"),
        ("unix:///a?password=x%26y+z", None, "x&y+z"),
        ("redis://a?username=ann&password=x", Some("ann"), "x"),
        ("redis://ann@a?password=x,y;z", Some("ann"), "x,y;z"),
        ("redis://ann:x@a?username=bob&password=y", Some("ann"), "x"),
    ] {
        assert_eq!(settings::urls(&format!("{url}, {url}")), [url, url]);
        assert_eq!(
            settings::endpoint(url).unwrap().login,
            Some((user.map(str::to_owned), password.to_owned()))
        );
    }
}

#[test]
fn a_repeated_option_keeps_its_last_value_and_is_named() {
    assert_eq!(settings::endpoint("redis://a?db=1&db=2").unwrap().database, 2);
    for (url, option) in [
        ("redis://a?db=1&virtual_host=2", "db"),
        ("redis://a?password=s3cret&password=s3cret2", "password"),
        ("rediss://a?ssl_cert_reqs=required&ssl_cert_reqs=CERT_REQUIRED", "ssl_cert_reqs"),
        (
            "redis-sentinel://a?node=b&node=c&sentinelServiceName=x&sentinelServiceName=y",
            "sentinelServiceName",
        ),
    ] {
        let warnings = settings::repeats(&Client::builder().endpoints([url]));
        let [warning] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(warning.contains(&format!("option {option};")) && !warning.contains("s3cret"), "{warning}");
    }
}
