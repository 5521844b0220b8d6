//! Futures that Python polls on its own thread. A thread sleeps until the future wakes it, and an event loop waits for its [`Bell`].

use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use leasehold::internal::spare_runtime;
use pyo3::IntoPyObjectExt as _;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use tokio::time::timeout;

use crate::bell::Bell;
use crate::log_turns::LogTurn;
use crate::process::{Local, lock};

/// Makes a future's result a Python object.
type Outcome = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
type Work = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// A call whose result nobody has taken.
#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Pending(Mutex<Local<State>>);

enum State {
    Running(Work, LogTurn),
    Ended(Outcome),
}

/// Wakes a thread that sleeps in [`Pending::wait`]. A fork cannot use `thread::park` on macOS.
#[derive(Default)]
struct Alarm {
    is_due: Mutex<bool>,
    changed: Condvar,
}

impl Pending {
    pub(crate) fn new<T>(work: impl Future<Output = PyResult<T>> + Send + 'static) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let work = async {
            let result = work.await;
            Box::new(|py: Python<'_>| result?.into_py_any(py)) as Outcome
        };
        Self(Mutex::new(Local::new(State::Running(Box::pin(work), LogTurn::new()))))
    }

    /// Ends with `true` at the event, or with `false` after this time. A test may have frozen Python's clock.
    pub(crate) fn within(limit_ms: u64, event: impl Future + Send + 'static) -> Self {
        Self::new(async move { Ok(timeout(Duration::from_millis(limit_ms), event).await.is_ok()) })
    }

    /// Polls the call once, for work that must begin even if Python never gets to poll it.
    pub(crate) fn started(self) -> PyResult<Self> {
        self.advance(Waker::noop())?;
        Ok(self)
    }

    /// Returns whether the call is over. If not, the waker tells when another poll is worthwhile, or the log is due.
    fn advance(&self, waker: &Waker) -> PyResult<bool> {
        let mut local = lock(&self.0);
        let Some(state) = local.get() else { return Ok(true) };
        let State::Running(work, log_turn) = state else { return Ok(true) };
        let timers = spare_runtime()?;
        let _runtime = timers.enter();
        let Poll::Ready(outcome) = work.as_mut().poll(&mut Context::from_waker(waker)) else {
            log_turn.offer(waker);
            return Ok(false);
        };
        *state = State::Ended(outcome);
        Ok(true)
    }
}

#[pymethods]
impl Pending {
    /// Whether the call is over. Until then, `bell` rings with `ticket` when another poll is worthwhile.
    fn poll(&self, bell: &Bell, ticket: usize) -> PyResult<bool> {
        self.advance(&bell.waker(ticket))
    }

    /// Sleeps without the GIL until the call may go on, or for `limit_ms` if there is one. Returns whether the call is over.
    fn wait(&self, py: Python<'_>, limit_ms: Option<u64>) -> PyResult<bool> {
        let alarm = Arc::new(Alarm::default());
        let waker = Waker::from(Arc::clone(&alarm));
        if self.advance(&waker)? {
            return Ok(true);
        }
        // If the interpreter exits meanwhile, pyo3 keeps a daemon thread here.
        py.detach(|| {
            let (is_due, is_early) = (lock(&alarm.is_due), |is_due: &mut bool| !*is_due);
            match limit_ms.map(Duration::from_millis) {
                Some(limit) => drop(alarm.changed.wait_timeout_while(is_due, limit, is_early)),
                None => drop(alarm.changed.wait_while(is_due, is_early)),
            }
        });
        self.advance(&waker)
    }

    /// Takes the result of a call that is over.
    fn result(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Some(State::Ended(outcome)) = lock(&self.0).take() else {
            return Err(PyRuntimeError::new_err("this call has ended, or belongs to the parent process"));
        };
        outcome(py)
    }

    /// Gives the call up. A traceback may keep this object for long.
    fn cancel(&self) {
        lock(&self.0).take();
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        *lock(&self.is_due) = true;
        self.changed.notify_one();
    }
}
