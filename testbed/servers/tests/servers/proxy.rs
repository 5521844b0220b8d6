//! Tests that each fault of a link has its effect on a real server, and ends when it should.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use leasehold_test_servers::{Data, Delay, LinkDirection, LinkFault, Proxy, Server, ServerOptions};

/// Longer than any reply takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(10);
/// If there is no reply for this long, the data is being held back.
const SILENCE: Duration = Duration::from_millis(300);

struct Connection(TcpStream);

impl Connection {
    fn open(proxy: &Proxy) -> Self {
        Self(TcpStream::connect(("127.0.0.1", proxy.port())).unwrap())
    }

    fn send(&mut self, command: &str) {
        self.0.write_all(format!("{command}\r\n").as_bytes()).unwrap();
    }

    /// The next bytes, if any arrive in time.
    fn next(&mut self, within: Duration) -> io::Result<String> {
        self.0.set_read_timeout(Some(within)).unwrap();
        let mut bytes = vec![0; 64 * 1024];
        let read = self.0.read(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes[..read]).into_owned())
    }

    #[track_caller]
    fn assert_gets(&mut self, expected: &str) {
        let mut got = String::new();
        while got.len() < expected.len() {
            got.push_str(&self.next(PATIENCE).unwrap());
        }
        assert_eq!(got, expected);
    }

    #[track_caller]
    fn assert_works(&mut self) {
        self.send("PING");
        self.assert_gets("+PONG\r\n");
    }

    #[track_caller]
    fn assert_silent(&mut self) {
        let error = self.next(SILENCE).unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
    }

    #[track_caller]
    fn assert_reset(&mut self) {
        assert_eq!(self.next(PATIENCE).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}

/// Starts a server and its proxy, and opens a working connection.
fn start() -> (Server, Proxy, Connection) {
    let server = Server::start(ServerOptions::default()).unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let mut connection = Connection::open(&proxy);
    connection.assert_works();
    (server, proxy, connection)
}

fn await_key(server: &Server, key: &str) {
    let deadline = Instant::now() + PATIENCE;
    while server.command(&["GET", key]).unwrap().is_nil() {
        assert!(Instant::now() < deadline, "{key} was never set");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn more_passes_than_one_read_takes() {
    let (_server, _proxy, mut connection) = start();
    let value = "x".repeat(1_000_000);
    connection.send(&format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}", value.len()));
    connection.assert_gets("+OK\r\n");
    connection.send("GET k");
    connection.assert_gets(&format!("$1000000\r\n{value}\r\n"));
}

#[test]
fn a_partition_holds_everything_back_and_delivers_it_at_the_end() {
    let (server, proxy, mut connection) = start();
    let partition = proxy.begin(LinkDirection::Both, LinkFault::Partition);
    connection.send("SET late 1");
    connection.assert_silent();
    let mut new = Connection::open(&proxy);
    new.send("PING");
    new.assert_silent();
    assert!(server.command(&["GET", "late"]).unwrap().is_nil(), "it did not get through");
    // The data arrives even though its sender has disconnected.
    drop(connection);
    proxy.end(partition);
    await_key(&server, "late");
    new.assert_gets("+PONG\r\n");
}

#[test]
fn one_direction_stalls_alone() {
    let (server, proxy, mut connection) = start();
    let stall = proxy.begin(LinkDirection::ToNode, LinkFault::Stall);
    connection.send("SET done 1");
    await_key(&server, "done");
    connection.assert_silent();
    proxy.end(stall);
    connection.assert_gets("+OK\r\n");
}

#[test]
fn a_lost_reply_was_carried_out_and_costs_the_connection() {
    let (server, proxy, mut connection) = start();
    let losing = proxy.begin(LinkDirection::Both, LinkFault::LoseReply { share: 1.0 });
    connection.send("SET lost 1");
    connection.assert_reset();
    await_key(&server, "lost");
    proxy.end(losing);
    Connection::open(&proxy).assert_works();
}

#[test]
fn half_open_connections_are_dead_and_nobody_is_told() {
    let (mut server, proxy, mut connection) = start();
    let half_open = proxy.begin(LinkDirection::Both, LinkFault::HalfOpen);
    connection.send("SET swallowed 1");
    connection.assert_silent();
    assert!(server.command(&["GET", "swallowed"]).unwrap().is_nil());
    server.restart(Data::Discard).unwrap();
    connection.assert_silent();
    Connection::open(&proxy).assert_works();
    proxy.end(half_open);
    connection.assert_reset();
}

#[test]
fn a_reset_breaks_the_connections_there_are_and_new_ones() {
    let (_server, proxy, mut connection) = start();
    let reset = proxy.begin(LinkDirection::Both, LinkFault::Reset);
    connection.assert_reset();
    Connection::open(&proxy).assert_reset();
    proxy.end(reset);
    let mut connection = Connection::open(&proxy);
    connection.assert_works();
    proxy.close_connections();
    connection.assert_reset();
    Connection::open(&proxy).assert_works();
}

#[test]
fn delays_are_precise_add_up_and_keep_the_order() {
    let (_server, proxy, mut connection) = start();
    for delay_us in [200, 300] {
        let delay = Delay::Constant(Duration::from_micros(delay_us));
        proxy.begin(LinkDirection::Both, LinkFault::Latency(delay));
    }
    // Half a millisecond each way. On a busy machine, few round trips are not disturbed.
    let (begun, mut fastest) = (Instant::now(), Duration::MAX);
    while fastest >= Duration::from_millis(2) {
        assert!(begun.elapsed() < PATIENCE, "the fastest round trip took {fastest:?}");
        let sent = Instant::now();
        connection.assert_works();
        fastest = fastest.min(sent.elapsed());
        assert!(fastest >= Duration::from_millis(1), "{fastest:?}");
    }

    proxy.end_all();
    let delay = Delay::Uniform(Duration::from_millis(20), Duration::from_millis(60));
    proxy.begin(LinkDirection::Both, LinkFault::Latency(delay));
    let sent = Instant::now();
    (0..20).for_each(|number| connection.send(&format!("ECHO {}", 10 + number)));
    connection.assert_gets(&(0..20).map(|number| format!("$2\r\n{}\r\n", 10 + number)).collect::<String>());
    // One after the other, they would take 800 ms at least.
    assert!((40..800).contains(&sent.elapsed().as_millis()), "one delay for all: {:?}", sent.elapsed());
}

#[test]
fn a_throttle_lets_no_more_through_than_it_says() {
    let (_server, proxy, mut connection) = start();
    proxy.begin(LinkDirection::ToEndpoint, LinkFault::Throttle { bytes_per_s: 10_000 });
    let sent = Instant::now();
    connection.send(&format!("ECHO {}", "x".repeat(2_000)));
    connection.assert_gets(&format!("$2000\r\n{}\r\n", "x".repeat(2_000)));
    assert!(sent.elapsed() >= Duration::from_millis(190), "{:?}", sent.elapsed());
}

#[test]
fn a_server_that_ends_ends_its_connections() {
    let (mut server, proxy, mut connection) = start();
    server.kill().unwrap();
    assert!(matches!(connection.next(PATIENCE).as_deref(), Ok("") | Err(_)));
    Connection::open(&proxy).assert_reset();
}
