//! What all other modules need of the operating system, and their common errors.
//!
//! - `output`: printing. `clock`: the machine-wide clock. `process`: processor time, limits and signals.
//! - `text_file`: files that people edit.

#[macro_use]
pub mod output;
pub mod clock;
pub mod process;

use std::sync::{Mutex, MutexGuard, PoisonError};

use loadgen_record::Error;

/// An interruption before there was anything to save.
#[derive(Debug, thiserror::Error)]
#[error("interrupted before the first acquisition; nothing was written")]
pub struct Interrupted;

/// Whether a command was interrupted that has saved its finished runs. Fails with any other error.
pub fn was_interrupted(outcome: Result<(), Error>) -> Result<bool, Error> {
    match outcome {
        Ok(()) => Ok(false),
        Err(error) if error.is::<Interrupted>() => Ok(true),
        Err(error) => Err(error),
    }
}

/// The error for a missing feature.
pub fn left_out(feature: &str) -> Error {
    format!("this loadgen was built without the feature `{feature}`; `cargo install --path loadgen` has all")
        .into()
}

/// Locks a mutex, even if a thread panicked while holding it.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The error with its causes.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |&error| error.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
