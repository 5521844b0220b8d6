//! Tells an event loop which of its calls to poll, through one socket for all of them.

use std::io::{Read as _, Write as _};
use std::mem;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Wake, Waker};

use leasehold::internal::Process;
use pyo3::prelude::*;

use crate::process::lock;

/// Collects the tickets of the calls that should be polled. A fork must make its own.
#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Bell {
    shared: Arc<Shared>,
    process: Process,
}

#[derive(Default)]
struct Shared {
    /// Empty while the process has no files left.
    sockets: OnceLock<Sockets>,
    /// Those that have rung. The socket has a byte if there are any.
    tickets: Mutex<Vec<usize>>,
}

struct Sockets {
    reader: UnixStream,
    writer: UnixStream,
}

/// It does not keep the sockets open, because a lease may keep a waker for long.
struct Ring {
    bell: Weak<Shared>,
    ticket: usize,
}

impl Bell {
    pub(crate) fn waker(&self, ticket: usize) -> Waker {
        Waker::from(Arc::new(Ring { bell: Arc::downgrade(&self.shared), ticket }))
    }
}

#[pymethods]
impl Bell {
    #[new]
    fn new() -> Self {
        Self { shared: Arc::default(), process: Process::current() }
    }

    /// Whether it belongs to the parent process.
    fn is_inherited(&self) -> bool {
        self.process.is_left()
    }

    /// A file that is readable when `answer` has tickets. `None` if none can be opened now; `answer` works without it.
    fn fileno(&self) -> Option<RawFd> {
        if self.shared.sockets.get().is_none() {
            let (reader, writer) = UnixStream::pair().ok()?;
            reader.set_nonblocking(true).and(writer.set_nonblocking(true)).ok()?;
            // Tickets may have rung before.
            self.shared.sockets.get_or_init(|| Sockets { reader, writer }).make_readable();
        }
        self.shared.sockets.get().map(|sockets| sockets.reader.as_raw_fd())
    }

    /// The tickets that have rung since the last call. A fork leaves them, and the socket's byte, to its parent.
    fn answer(&self) -> Vec<usize> {
        if self.is_inherited() {
            return Vec::new();
        }
        if let Some(sockets) = self.shared.sockets.get() {
            // Read first, or a ring between the two steps would be lost. There may be nothing to read.
            let _ = (&sockets.reader).read(&mut [0; 16]);
        }
        mem::take(&mut lock(&self.shared.tickets))
    }
}

impl Sockets {
    fn make_readable(&self) {
        // A full socket is readable already.
        let _ = (&self.writer).write(&[0]);
    }
}

impl Wake for Ring {
    fn wake(self: Arc<Self>) {
        let Some(bell) = self.bell.upgrade() else { return };
        let is_first = {
            let mut tickets = lock(&bell.tickets);
            tickets.push(self.ticket);
            tickets.len() == 1
        };
        if is_first && let Some(sockets) = bell.sockets.get() {
            sockets.make_readable();
        }
    }
}
