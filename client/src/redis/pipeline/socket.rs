//! The stream under a pipeline, and whether its end is a close or a reset.
//!
//! After a close, the kernel keeps sending what was written, for minutes if the network is away. A release should still
//! arrive, also after the process has exited. But a request for a lock would arrive after its release, which went over the
//! next connection, and would block the name for a TTL. A reset discards the request. A release on the same connection
//! would not help, because a closed socket stops sending when the first reply arrives.
//!
//! It discards pending releases too, so the client repeats them on the next connection. If the client exits first,
//! those locks remain until their TTL ends. A late request remains possible in these cases:
//!
//! * A TCP proxy or a service mesh has accepted the request, and the outage is between it and the server.
//! * The process exits or is killed within one request timeout of sending the request.
//! * A forked child process still has the socket open.

use std::time::Duration;

use fred::socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A connected stream, which may be encrypted.
pub(in crate::redis) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {
    /// Sets whether closing resets the connection.
    fn set_reset(&self, resets: bool);
}

impl Socket for TcpStream {
    fn set_reset(&self, resets: bool) {
        // This can fail only if the connection has ended already.
        drop(SockRef::from(self).set_linger(resets.then_some(Duration::ZERO)));
    }
}

#[cfg(unix)]
impl Socket for tokio::net::UnixStream {
    /// A Unix socket holds nothing back.
    fn set_reset(&self, _: bool) {}
}
