//! Measures the round trip through a delayed link. It exceeds the delay by the time that the proxy's threads need.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use leasehold_test_servers::Proxy;
use loadgen_record::new_histogram;

use crate::coordinator::faults::proxies::delay;
use crate::system::clock::duration_ns;

/// The pause between two measurements.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a byte may be under way. The longest delay is much shorter.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Sends a byte back and forth through a proxy of its own, until it is stopped or dropped.
///
/// No server takes part, so a lock that keeps its servers busy does not make its network look slow.
pub(crate) struct RoundTripMeter {
    running: mpsc::Sender<()>,
    median: JoinHandle<io::Result<Duration>>,
}

impl RoundTripMeter {
    /// `None` without latency.
    pub(crate) async fn start(latency: Duration) -> io::Result<Option<Self>> {
        if latency.is_zero() {
            return Ok(None);
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let proxy = Proxy::start(listener.local_addr()?.port())?;
        delay(&proxy, latency);
        let near = TcpStream::connect((Ipv4Addr::LOCALHOST, proxy.port()))?;
        let far = accept(listener).await?;
        let (running, stopped) = mpsc::channel();
        let median = thread::Builder::new().name("round trip".to_owned()).spawn(move || {
            let _proxy = proxy;
            measure(&near, &far, &stopped)
        })?;
        Ok(Some(Self { running, median }))
    }

    /// The median round trip since the start. Blocks for at most one more.
    pub(crate) fn stop(self) -> io::Result<Duration> {
        drop(self.running);
        self.median.join().map_err(|_| io::Error::other("its thread panicked"))?
    }
}

/// Accepts one connection, with a timeout, which the standard library lacks.
async fn accept(listener: TcpListener) -> io::Result<TcpStream> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let stream = tokio::time::timeout(TIMEOUT, listener.accept()).await??.0.into_std()?;
    stream.set_nonblocking(false)?;
    Ok(stream)
}

fn measure(near: &TcpStream, far: &TcpStream, stopped: &mpsc::Receiver<()>) -> io::Result<Duration> {
    for end in [near, far] {
        end.set_nodelay(true)?;
        end.set_read_timeout(Some(TIMEOUT))?;
    }
    let mut times_ns = new_histogram();
    loop {
        let sent = Instant::now();
        for (mut from, mut to) in [(near, far), (far, near)] {
            from.write_all(&[0])?;
            to.read_exact(&mut [0])?;
        }
        times_ns.saturating_record(duration_ns(sent.elapsed()));
        if stopped.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
            return Ok(Duration::from_nanos(times_ns.value_at_quantile(0.5)));
        }
    }
}
