//! Keeps nodes behind their fault proxies when a cluster or a Sentinel tells them where the servers are.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

/// More than any reply that names servers, so that an address is not split between two reads.
const READ_BYTES: usize = 64 * 1024;
/// What stands before a port in the replies to `CLUSTER SLOTS`, to a Sentinel's questions, and in `MOVED`.
const BEFORE_PORT: [&str; 3] = ["127.0.0.1\r\n:", "127.0.0.1\r\n$5\r\n", "127.0.0.1:"];

/// The port of each server, and the one at which a group of nodes reaches it. It is set once all proxies listen.
pub(super) type Detours = Arc<OnceLock<Vec<(u16, u16)>>>;

/// Forwards connections to a server, and replaces the servers' ports in its replies. Dropping it ends them.
#[derive(Debug)]
pub(super) struct Relay {
    pub(super) port: u16,
    task: AbortHandle,
}

impl Relay {
    /// Must be called within a runtime.
    pub(super) fn start(server: u16, detours: Detours) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let (port, listener) = (listener.local_addr()?.port(), TcpListener::from_std(listener)?);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                // An error closes the connection, which is all that its client needs to know.
                connections.spawn(forward(client, server, Arc::clone(&detours)));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { port, task: task.abort_handle() })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(mut client: TcpStream, server: u16, detours: Detours) -> io::Result<()> {
    let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, server)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut requests, mut to_client), (mut replies, mut to_server)) = (client.split(), server.split());
    let replies = async {
        let mut buffer = vec![0; READ_BYTES];
        while let count @ 1.. = replies.read(&mut buffer).await? {
            rewrite(&mut buffer[..count], detours.get().map_or(&[], Vec::as_slice));
            to_client.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    tokio::select! {
        copied = tokio::io::copy(&mut requests, &mut to_server) => copied.map(drop),
        ended = replies => ended,
    }
}

/// Replaces ports in place. Free ports have five digits, so the lengths in the reply stay right.
fn rewrite(reply: &mut [u8], detours: &[(u16, u16)]) {
    for at in 0..reply.len() {
        let Some(before) = BEFORE_PORT.iter().find(|before| reply[at..].starts_with(before.as_bytes()))
        else {
            continue;
        };
        let Some(digits) = reply[at + before.len()..].first_chunk_mut::<5>() else { continue };
        let port = str::from_utf8(digits).ok().and_then(|digits| digits.parse::<u16>().ok());
        if let Some((_, detour)) = detours.iter().find(|(server, _)| Some(*server) == port) {
            digits.copy_from_slice(format!("{detour:05}").as_bytes());
        }
    }
}

/// The URL with the detours' ports.
pub(super) fn detoured(url: &str, detours: &[(u16, u16)]) -> String {
    let mut url = url.as_bytes().to_vec();
    rewrite(&mut url, detours);
    String::from_utf8_lossy(&url).into_owned()
}

#[cfg(test)]
mod tests {
    use super::detoured;

    #[test]
    fn only_the_ports_of_servers_are_replaced() {
        let reply = "$9\r\n127.0.0.1\r\n:40001\r\n:40001\r\n127.0.0.1\r\n$5\r\n40002\r\n-MOVED 1 127.0.0.1:40003 127.0.0.1:4";
        let expected = "$9\r\n127.0.0.1\r\n:50001\r\n:40001\r\n127.0.0.1\r\n$5\r\n50002\r\n-MOVED 1 127.0.0.1:40003 127.0.0.1:4";
        assert_eq!(detoured(reply, &[(40_001, 50_001), (40_002, 50_002)]), expected);
    }
}
