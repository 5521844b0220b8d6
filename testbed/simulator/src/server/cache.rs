//! A server that evicts keys.

use super::Server;
use crate::mutation::SimMutation;
use crate::time::At;

impl Server {
    /// Evicts these keys, as bits in their sorted order.
    pub(crate) fn evict(&mut self, now: At, keys: u64) {
        let time_us = self.time_us(now);
        let chosen =
            self.store.iter(time_us).enumerate().filter(|(index, _)| keys & (1 << (index % 64)) != 0);
        let chosen: Vec<String> = chosen.map(|(_, (key, _, _))| key.to_owned()).collect();
        for key in chosen {
            self.store.evict(&key, time_us);
        }
        if self.mutation == Some(SimMutation::LocksInKeys) {
            self.drop_votes();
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
