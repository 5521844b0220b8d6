//! Tests the errors after a mistake, or while servers are not ready yet.

use std::time::Duration;

use leasehold::{Client, ConnectError, EndpointState, admin};
use leasehold_proto::server::library::LIBRARY;
use leasehold_test_servers::{Data, Fault, Proxy, Server, ServerOptions};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{common, log_lines};

/// The error of a client that cannot connect to these servers.
async fn refused(urls: impl IntoIterator<Item = String>) -> String {
    let error = Client::builder()
        .endpoints(urls)
        .auto_create(true)
        .connect_timeout(Duration::from_secs(5))
        .connect()
        .await
        .unwrap_err();
    assert!(matches!(error, ConnectError::NoQuorum { .. }), "{error}");
    println!("{error}");
    error.to_string()
}

fn user(server: &Server, rules: &str) -> String {
    let command: Vec<&str> =
        ["ACL", "SETUSER", "service", "on", ">word"].into_iter().chain(rules.split(' ')).collect();
    server.command(&command).unwrap();
    format!("redis://service:word@127.0.0.1:{}", server.port())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_reads_back_its_data_says_so_in_its_words() {
    let mut server = Server::start(Fault::options()).unwrap();
    let way = Proxy::start(server.port()).unwrap();
    Fault::Loading.inject(&mut server, &way).unwrap();
    let told = refused([server.url()]).await;
    assert!(told.contains("unreachable: LOADING ") && !told.contains("Unknown Error"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_servers_say_for_whom_they_wait() {
    let mut servers = leasehold_test_servers::RedisServers::start().unwrap();
    servers.server(2).kill().unwrap();
    let told = refused(servers.urls()).await;
    assert!(!told.contains("no answer yet"), "{told}");
    let [first, second, _] = servers.servers().each_ref().map(|server| server.port());
    let waiting =
        format!("{first}, 127.0.0.1:{second}: waiting: a new set needs every endpoint once, and endpoint 3");
    assert!(told.contains(&waiting), "{told}");
    assert!(told.split("; ").next().unwrap().ends_with("Connection refused"), "{told}");
    servers.server(2).restart(Data::Discard).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_without_tls_is_named_as_a_possible_reason() {
    let server = common::lone_server();
    let told = refused([server.url().replace("redis://", "rediss://")]).await;
    assert!(told.contains("write redis://"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_says_how_long_the_client_tried() {
    let server = Server::start(ServerOptions::default().setting("cluster-enabled", "yes")).unwrap();
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(30));
    let error = builder.connect().await.unwrap_err();
    let ConnectError::NoQuorum { after, .. } = error else { panic!("{error}") };
    assert!(after < Duration::from_secs(20), "{after:?}: it knew at once");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_key_permission_is_named_and_harms_nobody_else() {
    let server = common::lone_server();
    admin::declare_new(Client::builder().endpoints([server.url()])).await.unwrap();
    let others = Client::builder().endpoints([server.url()]).connect().await.unwrap();
    let told = refused([user(&server, "~orders:* &lh:* +@all")]).await;
    assert!(told.contains("may not read key lh:member") && told.contains("leasehold.acl"), "{told}");
    drop(others.lease("job").acquire().await.unwrap());
    assert_eq!(others.endpoints()[0].state, EndpointState::Ready);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_permission_for_a_command_names_that_command() {
    let server = common::lone_server();
    admin::declare_new(Client::builder().endpoints([server.url()])).await.unwrap();
    // Later servers name it themselves, in quotes.
    let names = |told: &str, command: &str| {
        told.contains(&format!("+{command}")) || told.contains(&format!("'{command}'"))
    };
    for command in ["time", "pttl"] {
        let told = refused([user(&server, &format!("~* &* +@all -{command}"))]).await;
        assert!(names(&told, command) && !names(&told, "del"), "{told}");
    }
    let client = Client::builder().endpoints([user(&server, "~* &* +@all")]).connect().await.unwrap();
    user(&server, "-set");
    let told = client.lease("other").try_acquire().await.unwrap_err().to_string();
    assert!(told.contains("may not SET key lh:lock:other") && told.contains("leasehold.acl"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_channel_permission_is_logged_once_and_waiters_poll() {
    let log = log_lines::record();
    let server = common::lone_server();
    admin::declare_new(Client::builder().endpoints([server.url()])).await.unwrap();
    let builder = Client::builder().endpoints([user(&server, "~lh:* resetchannels +@all")]);
    let (one, other) = (builder.clone().connect().await.unwrap(), builder.connect().await.unwrap());
    let lease = one.lease("job").acquire().await.unwrap();
    let waiting = tokio::spawn(other.lease("job").wait(Duration::from_secs(60)).acquire());
    let lines = || log.about(&server).into_iter().filter(|line| line.contains("allow the channel")).count();
    common::eventually("it is logged", || lines() > 0).await;
    lease.release().await.unwrap();
    drop(waiting.await.unwrap().unwrap());
    // The client tries again every five seconds.
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(lines(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_info_is_blamed_on_the_user_only_if_a_permission_is_missing() {
    let server = common::lone_server();
    let told = refused([user(&server, "~* &* +@all -info")]).await;
    assert!(told.contains("allow +info; so no majority"), "{told}");
    // Like managed services whose functions have no INFO, or get less from it.
    let cases = [
        ("pcall_redis('INFO',", "pcall_redis('ABSENT',", "cannot run INFO (ERR Unknown"),
        ("'memory', 'stats',", "'memory',", "has no field evicted_keys"),
    ];
    for (call, instead, problem) in cases {
        server.command(&["FUNCTION", "LOAD", "REPLACE", &LIBRARY.replace(call, instead)]).unwrap();
        let told = refused([server.url()]).await;
        assert!(told.contains(problem) && told.contains("docs/hosted.md; so"), "{told}");
    }
}

/// A proxy does that while the server behind it is down.
#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_closes_each_connection_says_so() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            drop(stream.shutdown().await);
            // Unread data would turn the end of the stream into a reset.
            drop(stream.read_to_end(&mut Vec::new()).await);
        }
    });
    let urls = [format!("redis://{address}"), format!("redis://:word@{address}")];
    for told in futures::future::join_all(urls.map(|url| refused([url]))).await {
        assert!(told.contains("its connection was closed") && told.contains("proxy"), "{told}");
    }
}
