//! Lists all that a member answers for, so that a new process can copy it: `pages.lua` in Rust.

use super::batch::Batch;
use super::keyspace::Left;
use super::notes::Notes;
use crate::membership::page::{LAST_CURSOR, Note, NoteKind, Page};

/// A cursor is a shard, plus this for each earlier kind of notes.
const KIND_STEP: u32 = 1_000;
/// Pages are much smaller than the library's, so that simulations have several.
const PAGE_LEN: usize = 24;
const SHARDS: u32 = 16;

/// The notes of whole shards, from this one until about `len_max` are read, and the next shard. That is 0 after the last.
fn page_of<T>(notes: &Notes<T>, first: u32, len_max: usize, now_us: u64) -> (Vec<(&str, &T, u64)>, u32) {
    let shard_of =
        |key: &str| key.bytes().fold(0, |sum, byte| (sum * 31 + u32::from(byte)) % 65_521) % SHARDS;
    let mut page = Vec::new();
    for shard in first..SHARDS {
        let keys = notes.keys(now_us).filter(|key| shard_of(key) == shard);
        let note =
            |key| notes.get(key, now_us).map(|(value, end_us)| (key, value, (end_us - now_us) / 1_000));
        page.extend(keys.filter_map(note));
        if page.len() >= len_max {
            return (page, (shard + 1) % SHARDS);
        }
    }
    (page, 0)
}

impl Batch<'_> {
    /// `None` if this process serves no page.
    pub(super) fn read_page(&mut self, cursor: u32) -> Option<Page> {
        if !self.admission.is_confirmed() {
            return None;
        }
        let complete_us = self.lost_jobs_us().max(self.admission.uncopied_job_us);
        let mut page = Page {
            next: cursor.min(LAST_CURSOR),
            sealed: self.admission.votes.tokens.sealed,
            complete_ms: (self.now_us.cast_signed() - complete_us.cast_signed()).div_euclid(1_000),
            notes: Vec::new(),
        };
        while page.next < LAST_CURSOR && page.notes.len() < PAGE_LEN {
            let kind = page.next / KIND_STEP;
            page.next = match self.add_notes(kind, page.next % KIND_STEP, &mut page.notes) {
                0 => (kind + 1) * KIND_STEP,
                shard => kind * KIND_STEP + shard,
            };
        }
        Some(page)
    }

    /// Returns the next shard.
    fn add_notes(&self, kind: u32, shard: u32, notes: &mut Vec<Note>) -> u32 {
        let (votes, len_max, now_us) = (&self.admission.votes, PAGE_LEN - notes.len(), self.now_us);
        let mut add = |kind, name: &str, text: String, left_ms| {
            notes.push(Note { kind, name: name.to_owned(), text, left_ms });
        };
        let name_at = self.space.lock_prefix().len();
        match kind {
            0 => {
                let (locks, next) = page_of(&votes.locks, shard, len_max, now_us);
                for (key, (owner, fence), left_ms) in locks {
                    if fence.get() <= votes.tokens.sealed {
                        add(NoteKind::Lock, &key[name_at..], format!("{owner}:{fence}"), left_ms);
                    }
                }
                next
            }
            1 => {
                let (graces, next) = page_of(&votes.graces, shard, len_max, now_us);
                for (key, owner, left_ms) in graces {
                    add(NoteKind::Lock, &key[name_at..], format!("{owner}:0"), left_ms);
                }
                next
            }
            2 => {
                let (revocations, next) = page_of(&votes.revocations, shard, len_max, now_us);
                for (owner, reason, left_ms) in revocations {
                    add(NoteKind::Revocation, owner, reason.to_string(), left_ms);
                }
                next
            }
            _ => {
                let (starts, next) = page_of(&votes.jobs, shard, len_max, now_us);
                for (key, text, left_ms) in starts {
                    let name = &key[self.space.started_prefix().len()..];
                    add(NoteKind::Start, name, text.clone(), left_ms);
                    if let Some((run, Left::Ms(left_ms))) =
                        self.keys.get(&(self.space.run_prefix() + name), now_us / 1_000)
                    {
                        add(NoteKind::Run, name, run.to_string(), left_ms);
                    }
                }
                next
            }
        }
    }
}
