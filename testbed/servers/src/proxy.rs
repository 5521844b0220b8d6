//! A TCP proxy in front of a server, for faults of the link. It needs no privileges.

use std::{
    collections::VecDeque,
    future::pending,
    io,
    net::{Ipv4Addr, SocketAddrV4},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::watch,
    time::timeout,
};

use crate::timer::Alarm;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed accept, for example when there are no file descriptors left.
const ACCEPT_AGAIN: Duration = Duration::from_millis(10);
const CHUNK_BYTES: usize = 64 * 1024;
/// The most pending chunks in one direction of a connection. Further ones block the sender, like a full TCP
/// window.
const CHUNKS_MAX: usize = 1_024;
/// The limit of an exponential delay, as a multiple of its mean.
const MEANS_MAX: f64 = 10.0;

static ALARM: LazyLock<&'static Alarm> = LazyLock::new(|| Alarm::start(|| ()));

/// A fault of a link.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LinkFault {
    /// No data gets through, and no new connection. Pending data arrives when the fault ends, as with TCP.
    Partition,
    /// All data is delayed.
    Latency(Delay),
    /// Existing connections are dead, but neither end is told. New ones work. The dead ones are reset when
    /// the fault ends.
    HalfOpen,
    /// This share of replies is lost after the request has run. Each lost reply also breaks its connection.
    LoseReply {
        /// From 0 to 1.
        share: f64,
    },
    /// Connections are reset, including new ones, until the fault ends.
    Reset,
    /// Limits the throughput of each connection, in bytes per second.
    Throttle {
        /// More than zero.
        bytes_per_s: u64,
    },
    /// Connections stall, including new ones, and continue when the fault ends.
    Stall,
}

/// A direction of a link. Nodes are the processes of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkDirection {
    /// Both directions.
    Both,
    /// Requests.
    ToEndpoint,
    /// Replies.
    ToNode,
}

/// An additional delay.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Delay {
    /// A fixed delay.
    Constant(Duration),
    /// A delay between these bounds.
    Uniform(Duration, Duration),
    /// A delay with this mean, and at most ten times as long.
    Exponential(Duration),
    /// This delay for the given share of data, and none for the rest.
    Sometimes(f64, Duration),
}

impl Delay {
    fn draw(self) -> Duration {
        let random: f64 = rand::random();
        match self {
            Self::Constant(delay) => delay,
            Self::Uniform(least, most) => least + (most - least).mul_f64(random),
            // 1 - u is in (0, 1], so the logarithm is finite.
            Self::Exponential(mean) => mean.mul_f64((-(1.0 - random).ln()).min(MEANS_MAX)),
            Self::Sometimes(share, delay) => {
                if random < share {
                    delay
                } else {
                    Duration::ZERO
                }
            }
        }
    }
}

/// Forwards connections from a loopback port to a server. Dropping it closes them.
///
/// ```no_run
/// use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, Server, ServerOptions};
/// use std::time::Duration;
///
/// let server = Server::start(ServerOptions::default())?;
/// let proxy = Proxy::start(server.port())?;
/// println!("redis://127.0.0.1:{}", proxy.port());
/// let slow = LinkFault::Latency(Delay::Constant(Duration::from_millis(150)));
/// let fault = proxy.begin(LinkDirection::Both, slow); // each round trip takes 300 ms longer
/// proxy.end(fault);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Proxy {
    port: u16,
    link: watch::Sender<Link>,
    accepted: Arc<AtomicU64>,
}

/// Identifies a fault started by [`Proxy::begin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkFaultId(u64);

impl Proxy {
    /// Starts a proxy on a free loopback port, for a server on another loopback port.
    pub fn start(port: u16) -> io::Result<Self> {
        Self::start_to(format!("127.0.0.1:{port}"))
    }

    /// Like [`start`](Self::start), for any server given as `host:port`.
    pub fn start_to(target: String) -> io::Result<Self> {
        Self::start_at(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0), target)
    }

    pub(crate) fn start_at(address: SocketAddrV4, target: String) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        let (link, watched) = watch::channel(Link { targets: vec![target], ..Link::default() });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let accepted = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&accepted);
        thread::Builder::new().name("proxy".to_owned()).spawn(move || {
            let outcome = runtime.block_on(accept_all(listener, watched, &count));
            runtime.shutdown_background();
            outcome
        })?;
        Ok(Self { port, link, accepted })
    }

    /// The number of accepted connections, including those that a fault ended at once.
    #[must_use]
    pub fn accepted(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    /// How many bytes clients have sent, including those that a fault kept from the server.
    #[must_use]
    pub fn request_bytes(&self) -> u64 {
        self.link.borrow().request_bytes.load(Ordering::Relaxed)
    }

    /// The port on which the proxy listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `redis://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Forwards new connections to another loopback port.
    pub fn set_target(&self, port: u16) {
        self.forward_to(format!("127.0.0.1:{port}"));
    }

    pub(crate) fn forward_to(&self, target: String) {
        self.link.send_modify(|link| link.targets = vec![target]);
    }

    /// Forwards new connections to these loopback ports by turns, as a balancer does. There must be at least one.
    pub fn balance(&self, ports: &[u16]) {
        self.link.send_modify(|link| {
            link.targets = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        });
    }

    /// Resets all current connections. New ones work.
    pub fn close_connections(&self) {
        self.end(self.begin(LinkDirection::Both, LinkFault::Reset));
    }

    /// Begins a fault, which lasts until [`end`](Self::end) is called. Several faults add up.
    pub fn begin(&self, direction: LinkDirection, fault: LinkFault) -> LinkFaultId {
        let mut id = 0;
        self.link.send_modify(|link| {
            link.age += 1;
            id = link.age;
            link.reset = if fault == LinkFault::Reset { id } else { link.reset };
            link.faults.push((id, direction, fault));
        });
        LinkFaultId(id)
    }

    /// Ends a fault.
    pub fn end(&self, fault: LinkFaultId) {
        self.link.send_modify(|link| link.faults.retain(|(id, ..)| *id != fault.0));
    }

    /// Ends all faults.
    pub fn end_all(&self) {
        self.link.send_modify(|link| link.faults.clear());
    }
}

/// The current state of a link.
#[derive(Debug, Default)]
struct Link {
    /// Connections get these by turns.
    targets: Vec<String>,
    turn: AtomicUsize,
    faults: Vec<(u64, LinkDirection, LinkFault)>,
    /// Increases with each fault. A connection remembers the value at its start.
    age: u64,
    /// Connections that are older than this are reset.
    reset: u64,
    request_bytes: AtomicU64,
}

impl Link {
    fn has(&self, fault: LinkFault) -> bool {
        self.faults.iter().any(|(.., active)| *active == fault)
    }

    fn on(&self, direction: LinkDirection) -> impl Iterator<Item = LinkFault> {
        let on = self
            .faults
            .iter()
            .filter(move |(_, on, _)| matches!(on, LinkDirection::Both) || *on == direction);
        on.map(|(.., fault)| *fault)
    }

    /// Whether a connection of this age is reset.
    fn resets(&self, made: u64) -> bool {
        self.reset > made || self.has(LinkFault::Reset)
    }

    /// Whether a connection of this age is half-open.
    fn silences(&self, made: u64) -> bool {
        self.faults.iter().any(|(id, _, fault)| *id > made && *fault == LinkFault::HalfOpen)
    }

    fn holds(&self, direction: LinkDirection) -> bool {
        self.on(direction).any(|fault| matches!(fault, LinkFault::Partition | LinkFault::Stall))
    }

    fn loses(&self, direction: LinkDirection) -> bool {
        let lost = |fault| matches!(fault, LinkFault::LoseReply { share } if rand::random::<f64>() < share);
        direction == LinkDirection::ToNode && self.on(direction).any(lost)
    }

    /// The delay until `bytes` bytes begin to arrive, and the time until all have arrived.
    fn delay(&self, direction: LinkDirection, bytes: usize) -> (Duration, Duration) {
        let (mut delay, mut passing) = (Duration::ZERO, Duration::ZERO);
        for fault in self.on(direction) {
            match fault {
                LinkFault::Latency(law) => delay += law.draw(),
                LinkFault::Throttle { bytes_per_s } => {
                    passing = passing.max(Duration::from_secs_f64(bytes as f64 / bytes_per_s as f64));
                }
                _ => {}
            }
        }
        (delay, passing)
    }
}

/// Serves connections until the proxy is dropped.
async fn accept_all(
    listener: std::net::TcpListener,
    link: watch::Receiver<Link>,
    count: &AtomicU64,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let mut proxy = link.clone();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((client, _)) => {
                    count.fetch_add(1, Ordering::Relaxed);
                    tokio::spawn(serve(client, link.clone()));
                }
                Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
            },
            _ = proxy.wait_for(|_| false) => return Ok(()),
        }
    }
}

async fn serve(mut client: TcpStream, mut link: watch::Receiver<Link>) {
    let made = link.borrow().age;
    let Ok(mut server) = connect(&client, made, &mut link).await else { return reset(client) };
    let closed = {
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let pumps = async {
            tokio::try_join!(
                pump(from_client, to_server, LinkDirection::ToEndpoint, made, link.clone()),
                pump(from_server, to_client, LinkDirection::ToNode, made, link.clone()),
            )
        };
        let mut link = link.clone();
        tokio::select! {
            biased;
            _ = link.wait_for(|link| link.resets(made) || link.silences(made)) => false,
            ended = pumps => ended.is_ok(),
        }
    };
    if closed {
        return;
    }
    let silent = async { tokio::join!(discard(&mut client), discard(&mut server)) };
    tokio::select! {
        biased;
        _ = link.wait_for(|link| link.resets(made) || !link.silences(made)) => {}
        _ = silent => {}
    }
    reset(client);
    reset(server);
}

async fn connect(client: &TcpStream, made: u64, link: &mut watch::Receiver<Link>) -> io::Result<TcpStream> {
    // During a partition, the server does not see new connections, but clients believe that they are
    // connected.
    let target = {
        let link = link.wait_for(|link| link.resets(made) || !link.has(LinkFault::Partition)).await;
        let link = link.map_err(io::Error::other)?;
        if link.resets(made) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        link.targets[link.turn.fetch_add(1, Ordering::Relaxed) % link.targets.len()].clone()
    };
    let server = timeout(CONNECT_TIMEOUT, TcpStream::connect(target)).await??;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    Ok(server)
}

/// Forwards data in one direction, subject to the faults, until the sender has closed the connection and all
/// data has arrived.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    direction: LinkDirection,
    made: u64,
    mut link: watch::Receiver<Link>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut chunks: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut last_due = Instant::now();
    let mut open = true;
    while open || !chunks.is_empty() {
        let held = link.borrow_and_update().holds(direction);
        let due = chunks.front().map(|(due, _)| *due).filter(|_| !held);
        tokio::select! {
            biased;
            changed = link.changed() => changed.map_err(io::Error::other)?,
            () = sleep_until(due) => {
                if let Some((_, bytes)) = chunks.pop_front() {
                    to.write_all(&bytes).await?;
                }
            }
            read = from.read(&mut buffer), if open && chunks.len() < CHUNKS_MAX => {
                let bytes = &buffer[..read?];
                open = !bytes.is_empty();
                // Check the faults again: one may have begun before this data was sent.
                let (over, lost, held, (delay, passing)) = {
                    let link = link.borrow();
                    if direction == LinkDirection::ToEndpoint {
                        link.request_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                    }
                    let over = link.resets(made) || link.silences(made);
                    (over, link.loses(direction), link.holds(direction), link.delay(direction, bytes.len()))
                };
                if over {
                    // The connection is about to be ended.
                    pending::<()>().await;
                }
                if lost && open {
                    return Err(io::Error::other("a reply was lost"));
                }
                let now = Instant::now();
                // Keep the order of the data.
                last_due = last_due.max(now + delay) + passing;
                if chunks.is_empty() && !held && last_due <= now {
                    to.write_all(bytes).await?;
                } else if open {
                    chunks.push_back((last_due, bytes.to_vec()));
                }
            }
        }
    }
    to.shutdown().await
}

/// Sleeps until `due`, or forever if there is none.
async fn sleep_until(due: Option<Instant>) {
    match due {
        Some(due) => ALARM.sleep_until(due).await,
        None => pending().await,
    }
}

async fn discard(stream: &mut TcpStream) {
    let mut buffer = [0; 4_096];
    while matches!(stream.read(&mut buffer).await, Ok(1..)) {}
}

fn reset(stream: TcpStream) {
    // This fails if the connection has already broken.
    rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO)).unwrap_or_default();
    drop(stream);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_follow_their_law() {
        let ms = Duration::from_millis;
        let mean_ms = |delay: Delay| {
            let sum: Duration = (0..20_000).map(|_| delay.draw()).sum();
            sum.as_secs_f64() / 20.0
        };
        assert!((mean_ms(Delay::Constant(ms(20))) - 20.0).abs() < 1e-9);
        assert!((mean_ms(Delay::Uniform(ms(1), ms(9))) - 5.0).abs() < 0.2);
        assert!((mean_ms(Delay::Exponential(ms(5))) - 5.0).abs() < 0.3);
        assert!((mean_ms(Delay::Sometimes(0.5, ms(10))) - 5.0).abs() < 0.3);
    }
}
