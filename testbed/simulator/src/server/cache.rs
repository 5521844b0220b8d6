//! A server that evicts keys.

use leasehold_proto::JoinRequest;

use super::Server;
use crate::mutation::SimMutation;
use crate::time::At;

impl Server {
    pub(crate) const fn allow_evictions(&mut self) {
        self.store.set_may_evict(true);
    }

    /// Evicts these keys, as bits in their sorted order. Nothing is promised before the library has seen the policy, so
    /// nothing is evicted until then.
    pub(crate) fn evict(&mut self, now: At, keys: u64) {
        if !self.store.is_copying() {
            return;
        }
        let time_us = self.time_us(now);
        let chosen =
            self.store.iter(time_us).enumerate().filter(|(index, _)| keys & (1 << (index % 64)) != 0);
        let chosen: Vec<String> = chosen.map(|(_, (key, _, _))| key.to_owned()).collect();
        for key in chosen {
            self.store.evict(&key, time_us);
        }
        match self.mutation {
            Some(SimMutation::VotesUncopied) => self.store.drop_copies(),
            Some(SimMutation::EarlierVotesIgnored) => {
                let until_us = self.store.quarantined_until_us(&self.space);
                drop(self.store.join(&self.space, &JoinRequest::Look, time_us));
                self.store.set_quarantined_until_us(&self.space, until_us);
            }
            _ => {}
        }
    }

    /// Makes the old process the primary again, with its memory and without any key.
    pub(crate) fn fail_back(&mut self) {
        self.end_split(true);
        if self.mutation != Some(SimMutation::HistoryIgnored) {
            self.store.change_history();
        }
        self.store.flush();
    }
}
