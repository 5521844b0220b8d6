//! A leader whose steps Python runs. The crate says when a step begins, and what its end means.

use std::sync::{Arc, Mutex};

use leasehold::FencingToken;
use leasehold::internal::{self, Candidacy, Candidate, Process, StepEnd, spare_runtime};
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::blocks::{Stop, Thread};
use crate::client::Connected;
use crate::lease::Lease;
use crate::pending::Pending;
use crate::process::{Local, lock};

#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Leader {
    connected: Arc<Connected>,
    /// Empty once the first step is asked for.
    candidate: Mutex<Local<Candidate>>,
    candidacy: Candidacy,
    process: Process,
}

/// A step that may run now.
#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Step(Mutex<Local<Running>>);

struct Running {
    step: internal::Step,
    term: Term,
    _overrun: AbortOnDrop,
}

/// Where a step runs, and under which lease.
struct Term {
    connected: Arc<Connected>,
    thread: Thread,
    token: FencingToken,
    stop: Stop,
}

struct AbortOnDrop(AbortHandle);

impl Leader {
    pub(crate) fn new(connected: Arc<Connected>, candidate: Candidate, candidacy: Candidacy) -> Self {
        Self {
            connected,
            candidate: Mutex::new(Local::new(candidate)),
            candidacy,
            process: Process::current(),
        }
    }
}

#[pymethods]
impl Leader {
    /// Gives the first step, or `None` if the instance has left the election. Cancelling the call leaves it too.
    fn first_step(&self, thread: Thread) -> Pending {
        let (candidate, connected) = (lock(&self.candidate).take(), Arc::clone(&self.connected));
        Pending::new(async move {
            let Some(candidate) = candidate else { return Ok(None) };
            let Some(step) = candidate.first_step().await else { return Ok(None) };
            let term = Term::begin(connected, thread, &step)?;
            Step::begin(step, term).map(Some)
        })
    }

    fn is_leading(&self) -> bool {
        self.candidacy.is_leading() && !self.connected.is_stopped()
    }

    /// Whether it belongs to the parent process.
    fn is_inherited(&self) -> bool {
        self.process.is_left()
    }

    fn stop(&self) {
        self.candidacy.stop();
        // Its task may have been cancelled before it ran.
        lock(&self.candidate).take();
    }

    /// Ends with `true` when the instance has left the election, or with `false` after this time.
    fn has_ended_within(&self, limit_ms: u64) -> Pending {
        let candidacy = self.candidacy.clone();
        Pending::within(limit_ms, async move { candidacy.ended().await })
    }
}

impl Term {
    fn begin(connected: Arc<Connected>, thread: Thread, step: &internal::Step) -> PyResult<Self> {
        let stop = connected.add_lease(thread, step.lease().clone())?;
        Ok(Self { connected, thread, token: step.lease().fencing_token(), stop })
    }
}

impl Step {
    fn begin(step: internal::Step, term: Term) -> PyResult<Self> {
        // A thread that overruns polls nothing, so a task logs it.
        let overrun = AbortOnDrop(spare_runtime()?.spawn(step.overrun()).abort_handle());
        Ok(Self(Mutex::new(Local::new(Running { step, term, _overrun: overrun }))))
    }

    fn with<T>(&self, read: impl FnOnce(&Running) -> T) -> PyResult<T> {
        let ended = || PyRuntimeError::new_err("this step has ended, or belongs to the parent process");
        Ok(read(lock(&self.0).get().ok_or_else(ended)?))
    }

    fn next(&self, end: StepEnd) -> Pending {
        let running = lock(&self.0).take().map(|Running { step, term, .. }| (step, term));
        Pending::new(async move {
            let Some((step, mut term)) = running else { return Ok(None) };
            let Some(step) = step.next(end).await else { return Ok(None) };
            if step.lease().fencing_token() != term.token {
                term = Term::begin(term.connected, term.thread, &step)?;
            }
            Self::begin(step, term).map(Some)
        })
    }
}

#[pymethods]
impl Step {
    fn lease(&self) -> PyResult<Lease> {
        self.with(|Running { step, term, .. }| Lease::new(step.lease().clone(), term.stop.clone()))
    }

    /// Ends with the reason when a task of asyncio that runs this step must be cancelled.
    fn interrupted(&self) -> PyResult<Pending> {
        let (lost, overrun) = (self.lease()?.until_cancelled(), self.with(|running| running.step.overrun())?);
        Ok(Pending::new(async {
            tokio::select! {
                reason = lost => Ok(reason),
                () = overrun => Ok("the step has overrun its time limit".to_owned()),
            }
        }))
    }

    /// This and the next two end the step, and give the next one as `Leader.first_step` does.
    fn done(&self) -> Pending {
        self.next(StepEnd::Done)
    }

    fn failed(&self) -> Pending {
        self.next(StepEnd::Failed)
    }

    fn cut_off(&self) -> Pending {
        self.next(StepEnd::CutOff)
    }

    /// Leaves the election, unless the step has ended. The name stays blocked for the rest of the TTL.
    fn close(&self) {
        lock(&self.0).take();
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
