//! Hand-overs by a server: which clients are notified, and whether the notifications are true.

use std::collections::VecDeque;

use leasehold_proto::server::store::Waiter;
use leasehold_proto::wire::operation::{HandOver, Notification};
use leasehold_proto::{ClientId, FencingToken};

use super::Server;
use crate::mutation::SimMutation;

/// Pending notifications, and a false one if there was any.
#[derive(Debug, Default)]
pub(super) struct HandOvers {
    untold: VecDeque<(ClientId, Notification)>,
    finding: Option<String>,
}

impl Server {
    /// Starts to notify a client.
    pub(crate) fn listen(&mut self, client: ClientId) {
        self.listeners.insert(client);
        self.store.listen(client);
    }

    /// Notes a client that still listens at the old primary. This server's messages reach it, but it is not counted.
    pub(crate) fn listen_elsewhere(&mut self, client: ClientId) {
        if self.mutation == Some(SimMutation::VoteTakenBack) {
            self.store.listen(client);
        }
    }

    /// Stops notifying a client.
    pub(crate) fn stop_listening(&mut self, client: ClientId) {
        self.listeners.remove(&client);
        self.store.stop_listening(client);
    }

    /// Removes all listeners, because the process has ended.
    pub(super) fn forget_listeners(&mut self) {
        for client in std::mem::take(&mut self.listeners) {
            self.store.stop_listening(client);
        }
    }

    /// Reads the store's hand-overs since the last operation.
    pub(super) fn take_hand_overs(&mut self, time_us: u64) {
        while let Some((client, notification)) = self.store.poll_notification() {
            let Notification::HandOver(word) = notification else {
                self.hand_overs.untold.push_back((client, notification));
                continue;
            };
            if self.mutation == Some(SimMutation::GivenInFull) {
                self.shorten_given(&word, time_us);
            }
            let second = self.second_waiter(&word, time_us);
            for word in std::iter::once(word).chain(second) {
                self.look_at(&word, time_us);
                if self.mutation == Some(SimMutation::VoteTakenBack)
                    && !self.listeners.contains(&word.owner.client())
                {
                    self.change(&word.name, |votes, key| votes.locks.remove(key));
                }
                self.hand_overs.untold.push_back((word.owner.client(), Notification::HandOver(word)));
            }
        }
    }

    /// The next pending notification.
    pub(crate) fn poll_notification(&mut self) -> Option<(ClientId, Notification)> {
        self.hand_overs.untold.pop_front()
    }

    /// Checks a notification: the lock must exist, and the server must not be in quarantine.
    fn look_at(&mut self, word: &HandOver, time_us: u64) {
        let HandOver { name, owner, fence, .. } = word;
        let lock = self.lock_of(name, time_us).map(|lock| (lock.owner, lock.fence));
        let what = if self.store.quarantined_until_us(&self.space) > time_us {
            "although it is in quarantine"
        } else if lock != Some((*owner, *fence)) {
            "although no such lock exists"
        } else {
            return;
        };
        self.hand_overs.finding = Some(format!("reported that it had handed {name} over to {owner}, {what}"));
    }

    /// The false notification of a mutation: that the second waiter has the lock as well.
    fn second_waiter(&self, word: &HandOver, time_us: u64) -> Option<HandOver> {
        if self.mutation != Some(SimMutation::TwoGiven) {
            return None;
        }
        let &Waiter { owner, proposal, .. } = self.store.waiters(&self.space, &word.name, time_us).first()?;
        let fence = FencingToken::new(word.fence.get() + 1);
        Some(HandOver { owner, proposal, fence, ..word.clone() })
    }

    /// Returns the description of a false notification, if there was one since the last call.
    pub(crate) const fn take_finding(&mut self) -> Option<String> {
        self.hand_overs.finding.take()
    }
}
