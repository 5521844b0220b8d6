//! Owns the lease of a block, from the grant until the block ends.
//!
//! A signal's handler can raise an exception between any two calls from Python, and its traceback keeps every variable. So no
//! variable of Python ever owns a lease, and each call here is a whole step.

use std::mem::ManuallyDrop;
use std::sync::{Arc, Mutex};

use leasehold::ReleaseError;
use leasehold::internal::{abandon, set_failure};
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use crate::errors::Lost;
use crate::lease::Lease;
use crate::pending::Pending;
use crate::process::{Local, lock};

/// Serves one block at a time. A fork finds it free, and leaves its parent's lease alone.
#[derive(Clone)]
#[pyclass(frozen, skip_from_py_object, module = "leasehold._native")]
pub(crate) struct Hold(Arc<Mutex<Local<Block>>>);

struct Block {
    /// A weak reference that dies when Python leaves the block's `with` statement, if it has one.
    statement: Option<Py<PyAny>>,
    /// The garbage collector cannot know whether the work goes on, so dropping this keeps the lease.
    lease: Option<ManuallyDrop<leasehold::Lease>>,
    /// Its weak references tell whether this block has ended.
    life: Arc<()>,
}

impl Hold {
    /// Takes the lease that the block has waited for.
    pub(crate) fn keep(&self, lease: leasehold::Lease) -> PyResult<()> {
        let mut block = lock(&self.0);
        let Some(Block { lease: place @ None, .. }) = block.get() else {
            return Err(PyRuntimeError::new_err("the block has ended before its lease was granted"));
        };
        *place = Some(ManuallyDrop::new(lease));
        Ok(())
    }

    /// Ends the block, and gives its lease, if it has got one.
    fn end(&self) -> Option<leasehold::Lease> {
        let block = lock(&self.0).take()?;
        block.lease.map(ManuallyDrop::into_inner)
    }

    /// Like `end`, but only for the block of this statement.
    fn end_of(&self, statement: &Bound<'_, PyAny>) -> Option<leasehold::Lease> {
        let is_current = lock(&self.0).get()?.statement.as_ref()?.is(statement);
        is_current.then(|| self.end())?
    }
}

#[pymethods]
impl Hold {
    #[new]
    fn new() -> Self {
        Self(Arc::new(Mutex::new(Local::EMPTY)))
    }

    /// Begins a block. Raises `RuntimeError` during another, because after a loss, the end of one would release the other's lease.
    fn claim(&self, statement: Option<Py<PyAny>>) -> PyResult<()> {
        let mut block = lock(&self.0);
        if block.get().is_some() {
            return Err(PyRuntimeError::new_err(
                "this request serves another block; call `lease(...)` anew for each block",
            ));
        }
        *block = Local::new(Block { statement, lease: None, life: Arc::default() });
        Ok(())
    }

    /// Ends with the reason when an `async with` must be cancelled, or with `None` if its block has ended first.
    fn lost(&self, lease: &Lease) -> Pending {
        let life = lock(&self.0).get().map(|block| Arc::downgrade(&block.life)).unwrap_or_default();
        let lost = lease.until_cancelled();
        Pending::new(async move { Ok(Some(lost.await).filter(|_| life.strong_count() > 0)) })
    }

    /// Ends the block, and begins the release, which goes on even if nobody polls the call. `None` without a lease.
    /// `status` is the exit status of a scheduled job.
    fn release(&self, status: u8) -> PyResult<Option<Pending>> {
        let Some(lease) = self.end() else { return Ok(None) };
        set_failure(&lease, status);
        let release = Pending::new(async {
            match lease.release().await {
                Ok(()) | Err(ReleaseError::Forked { .. }) => Ok(()),
                Err(error) => Err(Lost::new_err(error.to_string())),
            }
        });
        release.started().map(Some)
    }

    /// Ends a block that was cut off. Its names stay blocked for the rest of the TTL. Returns whether it had a lease.
    fn abandon(&self) -> bool {
        self.end().map(abandon).is_some()
    }

    /// Releases the lease, unless the block of this statement has ended. A scheduled job has failed then.
    fn release_after(&self, statement: &Bound<'_, PyAny>) {
        drop(self.end_of(statement));
    }

    /// Abandons the lease, unless the block of this statement has ended.
    fn abandon_after(&self, statement: &Bound<'_, PyAny>) {
        if let Some(lease) = self.end_of(statement) {
            abandon(lease);
        }
    }
}
