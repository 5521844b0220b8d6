//! Keeps a fork away from what belongs to its parent, whose threads it lacks.

use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};

use leasehold::internal::Process;

/// A value of the process that made it. A fork neither sees nor drops it: that might wait for a lock for good.
pub(crate) struct Local<T>(Option<(Process, T)>);

impl<T> Local<T> {
    pub(crate) const EMPTY: Self = Self(None);

    pub(crate) fn new(value: T) -> Self {
        Self(Some((Process::current(), value)))
    }

    pub(crate) fn get(&mut self) -> Option<&mut T> {
        mem::forget(self.0.take_if(|(owner, _)| owner.is_left()));
        self.0.as_mut().map(|(_, value)| value)
    }

    pub(crate) fn take(&mut self) -> Option<T> {
        self.get()?;
        self.0.take().map(|(_, value)| value)
    }

    /// The value, which `make` gives each process once.
    pub(crate) fn get_or_make<E>(&mut self, make: impl FnOnce() -> Result<T, E>) -> Result<T, E>
    where
        T: Clone,
    {
        if let Some(value) = self.get() {
            return Ok(value.clone());
        }
        make().inspect(|value| *self = Self::new(value.clone()))
    }
}

impl<T> Drop for Local<T> {
    fn drop(&mut self) {
        drop(self.take());
    }
}

/// No panic leaves these values half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
