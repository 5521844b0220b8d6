//! A server whose disk is full. It refuses every call, and keeps its locks.

use leasehold_proto::engine::{Answer, Ask};
use leasehold_proto::wire::call::CallError;
use leasehold_proto::wire::operation::Action;

use super::late::operations;
use super::{Message, World};
use crate::plan::FaultKind;

impl World<'_> {
    /// The refusal of a request, if its server's disk is full. A refused release must run once there is room again.
    pub(super) fn refuse_on_full_disk(&mut self, message: &Message) -> Option<Answer> {
        let Message { host, endpoint, .. } = *message;
        let mut faults = self.active.iter().map(|&place| self.plan.faults[place]);
        let fault = faults.find(|fault| fault.kind == FaultKind::FullDisk { endpoint })?;
        let well_at = fault.until.plus_ns(self.plan.network.delay_us_max() * 1_000 + 1);
        for release in operations(message).iter().filter(|operation| operation.action == Action::Release) {
            if self.hosts[host].edge.refused.insert((endpoint, release.owner.attempt())) {
                self.expect_no_lock(host, 1 << endpoint, release, well_at);
            }
        }
        let error = CallError::refusal("MISCONF Errors writing to the AOF file: No space left on device");
        Some(match *message.ask {
            Ask::Join(_) => Answer::Join(Err(error)),
            Ask::Run { .. } => Answer::Run(Err(error)),
        })
    }
}
