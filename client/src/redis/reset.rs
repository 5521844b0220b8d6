//! Decides whether a connection is closed or reset, by the requests on it that have no reply.
//!
//! After a close, the kernel keeps sending what was written, for minutes if the network is away. A release should still
//! arrive, also after the process has exited. But a request for a lock would arrive after its release, which went over the
//! next connection, and would block the name for a TTL. A reset discards it.
//!
//! It discards pending releases too, so the client repeats them on the next connection. If the client exits first,
//! those locks remain until their TTL ends. A late request remains possible in these cases:
//!
//! * A TCP proxy or a service mesh has accepted the request, and the outage is between it and the server.
//! * The process exits or is killed within one request timeout of sending the request.
//! * A forked child process still has the socket open.
//! * The process has no `/dev/fd`, as in a Linux container without `/proc`.

use std::net::SocketAddr;
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold_proto::Operation;
use rustix::net::{getpeername, sockopt};

use crate::system::sync::lock;

/// The keepalive intervals that tell sockets apart, in seconds. Linux allows up to 32,767.
const MARK_S_MIN: u32 = 5;
const MARKS_LEN: u32 = 30_000;

/// Identifies a TCP socket. fred neither shows its sockets, nor changes their options once they are open.
///
/// So each gets its own keepalive interval, by which it is found among the files of the process. That interval only follows
/// a probe without an answer, and pings find a dead connection earlier.
#[derive(Clone, Copy)]
pub(super) struct Socket {
    peer: SocketAddr,
    pub(super) keepalive_interval: Duration,
}

impl Socket {
    /// The marks for a socket that is about to be opened.
    pub(super) fn to(peer: SocketAddr) -> Self {
        static OPENED: AtomicU32 = AtomicU32::new(0);
        let mark_s = MARK_S_MIN + OPENED.fetch_add(1, Ordering::Relaxed) % MARKS_LEN;
        Self { peer, keepalive_interval: Duration::from_secs(mark_s.into()) }
    }

    /// Sets whether closing resets the connection, if `number` is this socket's descriptor. Returns whether it is.
    fn set_reset(self, number: RawFd, resets: bool) -> bool {
        #[expect(
            unsafe_code,
            reason = "the number is not negative, and no call touches memory through it. It may be closed or another's: \
                      then reading an option fails or shows other marks, and nothing is changed"
        )]
        let file = unsafe { BorrowedFd::borrow_raw(number) };
        let is_peer = |peer: SocketAddr| (peer.ip(), peer.port()) == (self.peer.ip(), self.peer.port());
        sockopt::tcp_keepintvl(file) == Ok(self.keepalive_interval)
            && getpeername(file).ok().flatten().and_then(|peer| peer.try_into().ok()).is_some_and(is_peer)
            && sockopt::set_socket_linger(file, resets.then_some(Duration::ZERO)).is_ok()
    }
}

/// The descriptors of this process. There are none to see on a Linux without `/proc`.
fn descriptors() -> impl Iterator<Item = RawFd> {
    let files = std::fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().to_str()?.parse().ok()).filter(|number| *number >= 0)
}

/// Tracks whether a request for a lock may still be on its way over one connection. A release behind it would not help:
/// a closed socket stops sending when the reply to the first one arrives.
pub(super) struct Unanswered(Mutex<State>);

#[derive(Default)]
struct State {
    /// `None` for a Unix socket, which holds nothing back.
    socket: Option<Socket>,
    /// The socket's descriptor, once it has been found.
    descriptor: Option<RawFd>,
    /// The number of calls so far.
    calls: u64,
    /// The number of the last call that may take a lock, until the server is known to have read it.
    locking: Option<u64>,
    resets: bool,
}

impl Unanswered {
    pub(super) fn new(socket: Option<Socket>) -> Self {
        Self(Mutex::new(State { socket, ..State::default() }))
    }

    /// Records a call that is about to be written, and returns its number.
    pub(super) fn handle_call(&self, operations: &[Operation]) -> u64 {
        let mut state = lock(&self.0);
        state.calls += 1;
        if operations.iter().any(|operation| operation.action.may_take_lock()) {
            state.locking = Some(state.calls);
        }
        state.calls
    }

    /// Records a reply. The server has read all earlier calls too.
    pub(super) fn handle_reply(&self, call: u64) {
        let mut state = lock(&self.0);
        if state.locking.take_if(|locking| *locking <= call).is_some() {
            state.set_reset(false);
        }
    }

    /// Prepares the socket for its end. Call this before closing it, and after a timeout: the process may exit next.
    pub(super) fn give_up(&self) {
        let mut state = lock(&self.0);
        if state.locking.is_some() {
            state.set_reset(true);
        }
    }
}

impl State {
    fn set_reset(&mut self, resets: bool) {
        let Some(socket) = self.socket.filter(|_| resets != self.resets) else { return };
        self.resets = resets;
        let is_set = |number: &RawFd| socket.set_reset(*number, resets);
        self.descriptor = match self.descriptor {
            Some(number) => Some(number).filter(is_set),
            None => descriptors().find(is_set),
        };
    }
}
