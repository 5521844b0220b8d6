//! Reports a whole acquisition, on the caller's task: the driver knows only its parts, one for each name and slot.

use std::time::Duration;

use leasehold_proto::{FencingToken, Moment};
use tracing::Span;
use tracing::field::Empty;

use crate::error::AcquireError;
use crate::observer::{AcquisitionOutcome, AcquisitionReport};
use crate::runtime::common::Common;
use crate::runtime::observer_queue::Report;

/// An acquisition in progress. It is reported when this is dropped: as cancelled, unless it has ended.
pub(crate) struct Acquisition<'a> {
    client: &'a Common,
    name: &'a str,
    begun: Moment,
    outcome: AcquisitionOutcome,
    pub(crate) span: Span,
}

impl<'a> Acquisition<'a> {
    pub(crate) fn begin(client: &'a Common, name: &'a str) -> Self {
        let span =
            tracing::info_span!("lease.acquire", lease.name = name, lease.token = Empty, outcome = Empty);
        Self { client, name, begun: client.now(), outcome: AcquisitionOutcome::Cancelled, span }
    }

    pub(crate) fn granted(mut self, token: FencingToken) {
        self.outcome = AcquisitionOutcome::Granted;
        self.span.record("lease.token", token.get());
    }

    pub(crate) fn refused(mut self, error: &AcquireError) {
        self.outcome = error.into();
        tracing::debug!(
            parent: &self.span,
            { lease.name = self.name, waited_ms = self.waited_ns() / 1_000_000, reason = %error },
            "lease refused"
        );
    }

    fn waited_ns(&self) -> u64 {
        self.client.now().ns_since(self.begun)
    }
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        self.span.record("outcome", self.outcome.as_str());
        self.client.observer.send(|| {
            let latency = Duration::from_nanos(self.waited_ns());
            Report::Acquisition(AcquisitionReport {
                name: self.name.to_owned(),
                outcome: self.outcome,
                latency,
            })
        });
    }
}
