//! The threads on which a client runs its own tasks, separately from its user's tasks.
//!
//! * One thread per process runs the connections and timers of all clients. So leases survive while the
//!   user's code blocks its runtime.
//! * A second thread runs observers, which may be slow or panic without affecting a lease. Another one runs
//!   credential callbacks, if there are any.
//! * One passes log lines to the user's subscriber ([`log_thread`]).
//! * One notifies holders if the first is blocked ([`watchdog`](crate::runtime::watchdog)).
//!
//! All of them [start](spawn) with signals blocked.

use std::io;
use std::sync::{Mutex, mpsc};

use tokio::runtime::{Builder, Handle};

use crate::system::fork::{PerProcess, spawn};
use crate::system::log_thread;
use crate::system::sync::lock;

/// A runtime on its own thread. It is started when first needed, and lasts as long as the process.
struct Lazy(PerProcess<Mutex<Option<Handle>>>);

/// The runtime for all clients of this process.
pub(crate) fn clients() -> io::Result<Handle> {
    static CLIENTS: Lazy = Lazy(PerProcess::new());
    CLIENTS.handle("leasehold", |runtime| {
        runtime.on_thread_unpark(log_thread::diversion());
    })
}

/// The runtime for observers.
pub(crate) fn callbacks() -> io::Result<Handle> {
    static CALLBACKS: Lazy = Lazy(PerProcess::new());
    CALLBACKS.handle("leasehold-calls", |_| {})
}

/// The runtime for credential callbacks. New connections need them, so a slow observer must not delay them.
pub(crate) fn credentials() -> io::Result<Handle> {
    static CREDENTIALS: Lazy = Lazy(PerProcess::new());
    CREDENTIALS.handle("leasehold-login", |_| {})
}

impl Lazy {
    fn handle(&self, name: &str, prepare: impl FnOnce(&mut Builder)) -> io::Result<Handle> {
        let mut started = lock(self.0.get());
        if let Some(handle) = &*started {
            return Ok(handle.clone());
        }
        let mut runtime = Builder::new_current_thread();
        prepare(&mut runtime);
        let (sender, built) = mpsc::channel();
        // Build the runtime on its own thread. If no thread can be started, there is no runtime to drop: tokio would
        // panic, because the caller may run on another one.
        spawn(name, move || match runtime.enable_all().build() {
            Ok(runtime) => {
                // The starter waits for this.
                let _ = sender.send(Ok(runtime.handle().clone()));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => {
                let _ = sender.send(Err(error));
            }
        })?;
        Ok(started.insert(built.recv().map_err(io::Error::other)??).clone())
    }
}
