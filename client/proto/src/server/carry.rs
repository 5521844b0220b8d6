//! Reads and copies the records of jobs for an operator's command: `carry.lua` in Rust.

use super::copies::EVICTED;
use super::inspection::{LibraryMemory, Server};
use super::keyspace::{Keyspace, Left, Value};
use crate::Space;
use crate::job::carry::{Inventory, Item};
use crate::job::records::Entry;

impl LibraryMemory {
    /// Writes the missing keys of a settled space, and copies those of jobs if the server keeps copies.
    pub(super) fn carry(
        &mut self,
        keys: &mut Keyspace,
        server: Server,
        space: &Space,
        items: &[Item],
        now_us: u64,
    ) -> Inventory {
        let has_evicted = server.evicted_keys != self.seen.evicted_keys;
        let admission = self.admission(space);
        if has_evicted {
            admission.handle_loss(now_us, EVICTED);
        }
        let lost_us = admission.lost_jobs_us();
        let entries = items.iter().map(|item| self.carry_one(keys, space, item, now_us / 1_000)).collect();
        Inventory { now_us, lost_us, entries }
    }

    fn carry_one(&mut self, keys: &mut Keyspace, space: &Space, item: &Item, now_ms: u64) -> Option<Entry> {
        let Item { key, text, until_ms } = item;
        let copy = self.copies.as_ref().and_then(|copies| copies.job(key, now_ms));
        let has_copy = matches!(copy, Some((Some(_), _)));
        match (keys.left(key, now_ms), copy) {
            (Left::Ms(1..), _) => {}
            (_, Some((Some(text), left_ms @ 1..))) => {
                keys.set(key, Value::Text(text.to_owned()), Some(left_ms), now_ms);
            }
            (Left::Nothing, _) if *until_ms > now_ms => {
                keys.set(key, Value::Text(text.clone()), Some(until_ms - now_ms), now_ms);
                self.voted.insert(space.clone());
            }
            _ => {}
        }

        let (Value::Text(text), Left::Ms(left_ms @ 1..)) = keys.get(key, now_ms)? else { return None };
        if let (Some(copies), Some(admission)) = (&mut self.copies, self.spaces.get_mut(space))
            && !has_copy
            && key.starts_with(&space.started_prefix())
        {
            let of = &mut admission.uncopied;
            if copies.has_room_for_jobs() {
                copies.add_job(of, key.clone(), Some(text.clone()), left_ms, now_ms);
            } else {
                of.job_until_ms = of.job_until_ms.max(now_ms + left_ms);
            }
        }
        Some(Entry { left_ms, text: text.clone() })
    }
}
