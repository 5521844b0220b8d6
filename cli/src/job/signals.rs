//! The signals that `leasehold` receives and passes on to its command.

use std::fs::File;
use std::io;

use nix::sys::signal::Signal;
use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

pub(super) const FORWARDED: [Signal; 8] = [
    Signal::SIGTERM,
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGWINCH,
    Signal::SIGCONT,
];

/// Receives the signals that arrive from now on.
pub(crate) struct Signals {
    arrived: mpsc::UnboundedReceiver<Signal>,
    /// Whether SIGHUP requests termination.
    hang_up_ends: bool,
}

impl Signals {
    /// Starts to receive signals. Must be called on a runtime.
    pub(crate) fn listen() -> io::Result<Self> {
        let (sender, arrived) = mpsc::unbounded_channel();
        let ignored = ignored();
        // `nohup`, and shells without job control, start commands with some signals ignored. Our command must
        // inherit this.
        for forwarded in FORWARDED.into_iter().filter(|&signal| ignored & 1 << (signal as u32 - 1) == 0) {
            let mut stream = signal(SignalKind::from_raw(forwarded as i32))?;
            let sender = sender.clone();
            tokio::spawn(
                async move { while stream.recv().await.is_some() && sender.send(forwarded).is_ok() {} },
            );
        }
        Ok(Self { arrived, hang_up_ends: true })
    }

    /// Like `listen`, for a service: without a terminal that could be closed, SIGHUP asks it to reload.
    pub(crate) fn listen_as_service() -> io::Result<Self> {
        Ok(Self { hang_up_ends: File::open("/dev/tty").is_ok(), ..Self::listen()? })
    }

    /// The next signal.
    pub(crate) async fn next(&mut self) -> Signal {
        match self.arrived.recv().await {
            Some(signal) => signal,
            // All signals are ignored.
            None => std::future::pending().await,
        }
    }

    /// The next signal that requests termination.
    pub(crate) async fn end(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if self.ends(signal) {
                return signal;
            }
        }
    }

    /// Whether the signal requests termination.
    pub(super) const fn ends(&self, signal: Signal) -> bool {
        match signal {
            Signal::SIGHUP => self.hang_up_ends,
            _ => matches!(signal, Signal::SIGTERM | Signal::SIGINT | Signal::SIGQUIT),
        }
    }
}

/// The signals that were ignored when this process started, one bit each. Only Linux reports them.
fn ignored() -> u64 {
    Stat::from_file("/proc/self/stat").map_or(0, |stat| stat.sigignore)
}
