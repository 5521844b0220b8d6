//! Tests all kinds of addresses: IPv6, names with several addresses, Unix sockets, and other schemes.

use std::net::{Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use leasehold::{Client, ClientBuilder, EndpointState, admin};
use leasehold_test_servers::{Data, RedisServers, Server, ServerOptions, skip};

use crate::common;

fn builder(urls: impl IntoIterator<Item = String>) -> ClientBuilder {
    Client::builder()
        .endpoints(urls)
        .connect_timeout(Duration::from_secs(10))
        .request_timeout(common::REQUEST_TIMEOUT)
}

/// Uses a lease from acquisition to release. Returns the client's labels for its endpoints.
async fn live(builder: ClientBuilder) -> (Client, Vec<String>) {
    admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder).await;
    let lease = client.lease("job").acquire().await.unwrap();
    lease.renew().await.unwrap();
    lease.validate().await.unwrap();
    lease.release().await.unwrap();
    let labels = client.endpoints().into_iter().map(|status| status.label).collect();
    (client, labels)
}

#[tokio::test(flavor = "multi_thread")]
async fn ipv6() {
    if TcpListener::bind("[::1]:0").is_err() {
        return skip("this machine has no IPv6; enable it on the loopback interface");
    }
    let servers =
        RedisServers::start_with(ServerOptions::default().setting("bind", "127.0.0.1 ::1")).unwrap();
    let ports = || servers.servers().iter().map(Server::port);
    let (_client, labels) = live(builder(ports().map(|port| format!("redis://[::1]:{port}")))).await;
    assert_eq!(labels, ports().map(|port| format!("[::1]:{port}")).collect::<Vec<_>>());
}

const TWICE_URL: &str = "LEASEHOLD_TEST_TWICE_URL";
/// The timeout used by the process below.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects to a server on 127.0.0.1 by a name whose first address is `::1`.
async fn connects_to_the_second_address(server: &Server) {
    admin::declare_new(Client::builder().endpoints([server.url()])).await.unwrap();
    let hosts = server.dir().join("hosts");
    std::fs::write(&hosts, "::1 twice.test\n127.0.0.1 twice.test\n").unwrap();
    // Use a separate hosts file, which needs no privileges.
    let with_hosts = |script: &str| {
        let mut command = Command::new("unshare");
        let script = format!("mount --bind \"$0\" /etc/hosts && {script}");
        command.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(&hosts);
        command
    };
    let resolved = with_hosts("getent ahosts twice.test").output();
    if !resolved.is_ok_and(|resolved| resolved.stdout.starts_with(b"::1")) {
        return skip("this user cannot start a container; allow user namespaces");
    }
    let name = "connections::addresses::helper::connects_by_a_name_with_two_addresses";
    let test = with_hosts("exec \"$@\"")
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", name, "--nocapture"])
        .env(TWICE_URL, format!("redis://twice.test:{}", server.port()))
        .output()
        .unwrap();
    let output =
        format!("{}{}", String::from_utf8_lossy(&test.stdout), String::from_utf8_lossy(&test.stderr));
    println!("{output}");
    assert!(test.status.success() && output.contains("1 passed"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_whose_first_address_refuses() {
    connects_to_the_second_address(&common::lone_server()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_whose_first_address_swallows_packets() {
    let server = common::lone_server();
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, server.port()));
    let Ok(socket) = tokio::net::TcpSocket::new_v6().and_then(|socket| socket.bind(address).map(|()| socket))
    else {
        return skip("this machine has no IPv6; enable it on the loopback interface");
    };
    // Nobody accepts connections. Once the queue is full, the system drops further ones.
    let _listener = socket.listen(1).unwrap();
    let mut queued = Vec::new();
    while let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_millis(300)) {
        queued.push(stream);
        assert!(queued.len() < 100, "its queue has no end");
    }
    connects_to_the_second_address(&server).await;
}

fn sockets(options: ServerOptions) -> (RedisServers, Vec<String>) {
    // The path is relative to the server's data directory.
    let servers = RedisServers::start_with(options.setting("unixsocket", "redis.sock")).unwrap();
    let path = |server: &Server| server.dir().join("data/redis.sock").display().to_string();
    let paths = servers.servers().iter().map(path).collect();
    (servers, paths)
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_in_the_file_system() {
    let (mut servers, paths) = sockets(ServerOptions::default());
    let (client, labels) = live(builder(paths.iter().map(|path| format!("unix://{path}")))).await;
    assert_eq!(labels, paths);

    servers.server(0).kill().unwrap();
    let down = || matches!(client.endpoints()[0].state, EndpointState::Unreachable { .. });
    common::eventually("it is down", down).await;
    assert_eq!(client.lease("job").acquire().await.unwrap().votes(), 2);
    servers.server(0).restart(Data::Keep).unwrap();
    common::ready(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_with_a_password_and_a_database() {
    let (servers, paths) = sockets(ServerOptions::default().setting("requirepass", "w/rd"));
    let urls = paths.iter().map(|path| format!("redis+unix://:w%2Frd@localhost{path}?db=3"));
    let (client, _) = live(builder(urls)).await;
    let _lease = client.lease("job").acquire().await.unwrap();
    let keyspace = servers.servers()[0].command(&["INFO", "keyspace"]).unwrap().to_string();
    assert!(keyspace.contains("db3:") && !keyspace.contains("db0:"), "{keyspace}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_schemes_of_valkey() {
    let servers = RedisServers::start().unwrap();
    live(builder(servers.servers().iter().map(|server| format!("valkey://127.0.0.1:{}", server.port()))))
        .await;
}

#[tokio::test]
async fn a_socket_that_is_not_there_is_named() {
    let error = common::refused(Client::builder().endpoints(["unix:///nowhere/redis.sock"])).await;
    assert!(error.to_string().contains("/nowhere/redis.sock: unreachable: No such file"), "{error}");
}

mod helper {
    use super::*;

    /// Not a test, but a process in which a name has two addresses.
    #[tokio::test]
    #[ignore = "helper: other tests start it"]
    async fn connects_by_a_name_with_two_addresses() {
        let Ok(url) = std::env::var(TWICE_URL) else { return };
        let begun = Instant::now();
        let client =
            Client::builder().endpoints([url]).connect_timeout(CONNECT_TIMEOUT).connect().await.unwrap();
        println!("connected after {:?}", begun.elapsed());
        client.lease("job").try_acquire().await.unwrap().release().await.unwrap();
    }
}
