//! Tests which passwords are needed, and that none is ever displayed.

use leasehold::{Client, ClientBuilder, ConnectError, Credentials, Tls};
use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::common;

const SECRET: &str = "hunter2-is-secret";

fn locked_servers() -> RedisServers {
    RedisServers::start_with(ServerOptions::default().setting("requirepass", SECRET)).unwrap()
}

fn urls(servers: &[Server], login: &str) -> Vec<String> {
    servers.iter().map(|server| format!("redis://{login}127.0.0.1:{}", server.port())).collect()
}

/// All texts that a user may see after a failed connect.
async fn shown(builder: ClientBuilder) -> String {
    let before = format!("{builder:?}");
    let error = common::refused(builder).await;
    format!("{before}\n{error}\n{error:?}")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_right_password_lets_in_and_shows_nowhere() {
    let servers = locked_servers();
    leasehold::admin::declare_new(common::builder(&servers)).await.unwrap();
    let builder = common::builder(&servers);
    assert!(!format!("{builder:?}").contains(SECRET));
    let client = common::connect(builder).await;
    let lease = client.lease("job").acquire().await.unwrap();
    for text in [format!("{client:?}"), format!("{lease:?}"), format!("{:?}", client.endpoints())] {
        assert!(!text.contains(SECRET), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_password_is_said_to_be_wrong_and_does_not_show() {
    let servers = locked_servers();
    let wrong = "letmein-not-this-one";
    let text = shown(Client::builder().endpoints(urls(servers.servers(), &format!(":{wrong}@")))).await;
    assert!(!text.contains(wrong) && !text.contains(SECRET), "{text}");
    assert!(text.contains("WRONGPASS"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_password_is_said_to_be_missing() {
    let servers = locked_servers();
    let text = shown(Client::builder().endpoints(urls(servers.servers(), ""))).await;
    assert!(text.contains("NOAUTH"), "{text}");
}

#[tokio::test]
async fn a_password_does_not_show_in_the_error_of_a_broken_url() {
    for url in [
        "redis://:hunter2@",
        "redis://:hunter2@10.0.0.1:notaport",
        "redis://user:hunter2@10.0.0.1/notanumber",
        "http://user:hunter2@10.0.0.1",
        "redis://user:7001?hun=ter2@10.0.0.1",
        "redis://:hunter2",
        "://:hunter2@10.0.0.1",
        "redis://user:hunter2%ff@10.0.0.1",
        "rediss://:hunter2@",
        "rediss://user:hunter2@10.0.0.1/notanumber",
        "redis-sentinel://user:hunter2@10.0.0.1",
        "redis://10.0.0.1?password=hunter2&db=x",
        "redis://10.0.0.1?password=hun&ter2",
        "redis://[::1]?password=hun@ter2",
        "redis://10.0.0.1?password=hun@ter2",
        "redis://10.0.0.1#hunter2",
        "unix://:hunter2/run/redis.sock",
        "unix://user:hunter2@run/redis.sock?mode=1",
        "unix://user:hunter2@/",
        "unix:///run/redis.sock:hunter2@",
        "unix://user:x@/hunter2@/run/redis.sock",
        "unix://user:hun?ter2@/run/redis.sock",
        "unix:///run/redis.sock?password=hun&ter2",
        "unix:///run/redis.sock?password=hunter2&db=x",
    ] {
        let builder = Client::builder().endpoints([url]);
        let before = format!("{builder:?}");
        let error = builder.connect().await.unwrap_err();
        assert!(matches!(error, ConnectError::Config(_)), "{url}: {error}");
        for text in [before, error.to_string(), format!("{error:?}")] {
            assert!(!text.contains("ter2"), "{url}: {text}");
        }
    }
}

#[tokio::test]
async fn credentials_and_keys_do_not_show() {
    let credentials = Credentials::new("ann", SECRET);
    let builder = Client::builder()
        .endpoints(["rediss://127.0.0.1:1"])
        .tls(Tls::new().identity_pem("certificate", SECRET))
        .credentials(move |_| std::future::ready(Ok::<_, std::io::Error>(credentials.clone())));
    let shown = [
        format!("{builder:?}"),
        format!("{:?}", Credentials::new("ann", SECRET)),
        format!("{:?}", Credentials::password(SECRET)),
        format!("{:?}", Tls::new().roots_pem(SECRET).identity_pem(SECRET, SECRET)),
        format!("{:?}", builder.connect().await.unwrap_err()),
    ];
    for text in shown {
        assert!(!text.contains(SECRET) && !text.contains(&format!("{:?}", SECRET.as_bytes())), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_is_understood_encoded_and_as_it_is() {
    let servers = RedisServers::start().unwrap();
    for server in servers.servers() {
        server.command(&["ACL", "SETUSER", "ann", "on", ">p@ss:w/r#d?,%", "~*", "+@all"]).unwrap();
        server.command(&["ACL", "SETUSER", "default", "off"]).unwrap();
    }
    let builder = |login| Client::builder().endpoints(urls(servers.servers(), login));
    let encoded = "ann:p%40ss%3Aw%2Fr%23d%3F%2C%25@";
    leasehold::admin::declare_new(builder(encoded)).await.unwrap();
    for login in [encoded, "ann:p@ss:w/r#d?,%@"] {
        common::connect(builder(login)).await.lease("job").acquire().await.unwrap().release().await.unwrap();
    }
}
