//! No lock: every acquisition is granted at once. It shows what the checker can find.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use super::{Acquisition, Driver, Held, Lock, Needs};
use crate::checker::ReleaseOutcome;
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
    prepare: |_| ready(Ok(())).boxed(),
    connect: |_| ready(Ok(Arc::new(NoLock) as _)).boxed(),
};

struct NoLock;

impl Lock for NoLock {
    fn acquire<'a>(&'a self, _name: &'a str, _wait: Duration) -> BoxFuture<'a, Acquisition> {
        ready(Ok(Box::new(NoGrant) as Box<dyn Held>)).boxed()
    }
}

struct NoGrant;

impl Held for NoGrant {
    fn release(self: Box<Self>) -> BoxFuture<'static, ReleaseOutcome> {
        ready(ReleaseOutcome::Clean).boxed()
    }
}
