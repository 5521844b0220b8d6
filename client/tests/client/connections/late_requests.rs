//! Tests what the kernel still sends after a client has given a connection up, because its network was away.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::{Client, admin};
use leasehold_test_servers::Server;
use socket2::{SockFilter, SockRef};

use crate::common;

/// A way to a server on which packets can be lost. The client's kernel then sends them again.
struct Network {
    port: u16,
    /// This end of each connection, and the port at the client's end.
    connections: Arc<Mutex<Vec<(TcpStream, u16)>>>,
}

impl Network {
    fn to(server: &Server) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let network = Self { port: listener.local_addr().unwrap().port(), connections: Arc::default() };
        let (connections, port) = (Arc::downgrade(&network.connections), server.port());
        std::thread::spawn(move || {
            while let (Ok((client, from)), Some(connections)) = (listener.accept(), connections.upgrade()) {
                let server = TcpStream::connect(("127.0.0.1", port)).unwrap();
                for (from, to) in [(&client, &server), (&server, &client)] {
                    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    std::thread::spawn(move || {
                        drop((io::copy(&mut from, &mut to), to.shutdown(Shutdown::Write)));
                    });
                }
                connections.lock().unwrap().push((client, from.port()));
            }
        });
        network
    }

    /// Drops every packet that the client sends on its last connection. Returns that one's end, and the client's port.
    fn interrupt(&self) -> (TcpStream, u16) {
        let (connection, port) = self.connections.lock().unwrap().pop().unwrap();
        // The program `return 0`, which accepts no byte.
        SockRef::from(&connection).attach_filter(&[SockFilter::new(0x06, 0, 0, 0)]).unwrap();
        (connection, port)
    }
}

/// The client's socket, as the kernel shows it: whether a process has it open, and whether it has bytes to send.
fn socket(port: u16, network: &Network) -> Option<(bool, bool)> {
    let ends = format!(":{port:04X} 0100007F:{:04X} ", network.port);
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let fields: Vec<&str> = sockets.lines().find(|line| line.contains(&ends))?.split_whitespace().collect();
    Some((fields[9] != "0", !fields[4].starts_with("00000000:")))
}

async fn connect(server: &Server) -> (Network, Client) {
    let network = Network::to(server);
    let builder = Client::builder().endpoints([format!("redis://127.0.0.1:{}", network.port)]);
    admin::declare_new(builder.clone().connect_timeout(Duration::from_secs(10))).await.unwrap();
    let client = builder.connect_lazy().unwrap();
    client.wait_until_all_vote(Duration::from_secs(20)).await.unwrap();
    (network, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_a_lock_is_not_sent_after_its_connection_was_given_up() {
    let server = common::lone_server();
    let (network, client) = connect(&server).await;
    let (connection, port) = network.interrupt();
    // The caller's requests time out, and it gets the lease over a new connection.
    client.lease("job").wait(Duration::from_secs(30)).acquire().await.unwrap().release().await.unwrap();

    SockRef::from(&connection).detach_filter().unwrap();
    common::eventually("nothing is left to send", || socket(port, &network).is_none_or(|(_, sends)| !sends))
        .await;
    client.lease("job").try_acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_still_arrives_after_its_client_has_ended() {
    let server = common::lone_server();
    let (network, client) = connect(&server).await;
    let lease = client.lease("job").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    let (connection, port) = network.interrupt();
    drop((lease, client));
    common::eventually("the socket is closed", || socket(port, &network).is_none_or(|(is_open, _)| !is_open))
        .await;
    assert!(common::lock_value(&server, "job").is_some());

    SockRef::from(&connection).detach_filter().unwrap();
    common::eventually("the release arrives", || common::lock_value(&server, "job").is_none()).await;
}
