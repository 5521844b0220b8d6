//! The latest releases that an endpoint has answered.
//!
//! A hand-over may arrive after its owner's release. And a process that was given up may have answered releases while
//! its successor copied those locks from another member.

use std::collections::VecDeque;

use super::request::{Lane, QueuedRequest, ReplyTo};
use crate::fence::OwnerId;
use crate::name::LeaseName;
use crate::time::Moment;
use crate::wire::operation::{Action, Operation, Round};

/// How many releases a link remembers.
const LEN_MAX: usize = 1_024;

#[derive(Debug)]
struct Release {
    name: LeaseName,
    owner: OwnerId,
    timeout_ms: u32,
    expires: Moment,
}

/// The newest comes first.
#[derive(Debug, Default)]
pub(super) struct Released(VecDeque<Release>);

impl Released {
    pub(super) fn record(&mut self, request: QueuedRequest) {
        let QueuedRequest { operation: Operation { name, owner, .. }, timeout_ms, expires, .. } = request;
        self.0.truncate(LEN_MAX - 1);
        self.0.push_front(Release { name, owner, timeout_ms, expires });
    }

    pub(super) fn contains(&self, owner: OwnerId) -> bool {
        self.0.iter().any(|release| release.owner == owner)
    }

    /// Requests that repeat them. Nobody waits for the replies.
    pub(super) fn repeats(&self) -> impl Iterator<Item = QueuedRequest> {
        self.0.iter().map(|release| QueuedRequest {
            reply_to: ReplyTo::Nobody,
            lane: Lane::Holder,
            round: Round::default(),
            operation: Operation {
                name: release.name.clone(),
                owner: release.owner,
                action: Action::Release,
            },
            timeout_ms: release.timeout_ms,
            expires: release.expires,
            failed_sends: 0,
            is_repeated: true,
            number: 0,
        })
    }
}
