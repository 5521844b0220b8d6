//! Logs the client's warnings, which a library would leave to its program's log.

use std::convert::Infallible;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::Client;
use leasehold::internal::terminal::log;
use leasehold::internal::warnings;

/// A warning waits for an operator, so it is not urgent.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The warnings at the last look. `elect` works many terms in one process.
static TOLD: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn take_new(client: &Client) -> Vec<String> {
    let mut present = warnings(client);
    let told = std::mem::replace(&mut *TOLD.lock().unwrap_or_else(PoisonError::into_inner), present.clone());
    present.retain(|warning| !told.contains(warning));
    present
}

/// Logs the warnings that are new.
pub(super) fn tell(client: &Client) {
    take_new(client).iter().for_each(|warning| log!("warning: {warning}"));
}

/// Awaits this, and logs new warnings meanwhile: a member may be replaced days after a command has started.
pub(super) async fn telling<T>(client: &Client, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        outcome = work => outcome,
        never = keep_telling(client) => match never {},
    }
}

async fn keep_telling(client: &Client) -> Infallible {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        for warning in take_new(client) {
            // Writing may block, and this thread must stop the command in time.
            drop(std::thread::Builder::new().spawn(move || log!("warning: {warning}")));
        }
    }
}
