//! No lock: every acquisition is granted at once. It shows what the checker can find.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::ready;
use loadgen_record::ReleaseOutcome;

use super::{Driver, Held, Job, Lock, Needs, NotGranted};
use crate::servers::Backend;

pub(crate) const NONE: Driver = Driver {
    id: "none",
    title: "none",
    about: "no lock: shows what the checker can find",
    program: None,
    backend: Backend::Redis,
    needs: Needs::Nothing,
    runs_in_memory: true,
    takes_pairs: false,
    polls: false,
    needs_runtime: false,
    attempts_max: None,
    prepare: |_| ready(Ok(())).boxed(),
    connect: |_| ready(Ok(Arc::new(NoLock) as _)).boxed(),
};

struct NoLock;

impl Lock for NoLock {
    type Grant = NoGrant;

    fn acquire(&self, _job: &Job) -> impl Future<Output = Result<NoGrant, NotGranted>> {
        ready(Ok(NoGrant))
    }
}

struct NoGrant;

impl Held for NoGrant {
    fn release(self) -> impl Future<Output = ReleaseOutcome> {
        ready(ReleaseOutcome::Clean)
    }
}
