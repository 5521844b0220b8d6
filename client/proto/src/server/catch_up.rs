//! Copies the other members' pages into a new process: `catch_up.lua` in Rust.

use super::batch::Batch;
use super::entries::ALL_HEARD;
use super::keyspace::Value;
use super::locks::SEVERAL;
use crate::job::records::Entry as JobEntry;
use crate::membership::page::{CarriedPage, LAST_CURSOR, LATE_MS, Lack, Note, NoteKind};
use crate::wire::lock_record::Lock;

/// How long a client may carry pages alone, without progress.
const TURN_US: u64 = 200_000;
/// Refused clients ask again so far apart, and after at most so long.
const ASK_APART_US: u64 = 5_000;
const ASK_WAIT_US_MAX: u64 = 3_000_000;

/// What a process has still to copy.
#[derive(Clone, Debug)]
pub(super) struct Copying {
    /// The next page of each member.
    cursors: Vec<u32>,
    /// When another client may carry pages.
    pub(super) turn_us: u64,
    /// When the last client that was refused the turn asks again.
    pub(super) ask_us: u64,
    /// The end of the others' quarantines, which cover what they have forgotten themselves.
    wait_until_us: u64,
    /// Since when all of them have had every record of a job.
    doubt_us: u64,
}

impl Copying {
    pub(super) const fn new(cursors: Vec<u32>, turn_us: u64) -> Self {
        Self { cursors, turn_us, ask_us: 0, wait_until_us: 0, doubt_us: 0 }
    }

    /// The state in a reply, to a caller that has the turn or not.
    pub(super) fn lack(&self, has_turn: bool, now_us: u64) -> Lack {
        let ask_ms = self.turn_us.max(self.ask_us).saturating_sub(now_us).div_ceil(1_000);
        let turn_ms = if has_turn { 0 } else { ask_ms.max(1) };
        Lack { turn_ms, cursors: self.cursors.clone() }
    }
}

impl Batch<'_> {
    /// The state of a process that may copy.
    fn copying(&mut self) -> Option<&mut Copying> {
        let is_confirmed = self.admission.is_confirmed();
        self.admission.lack.as_mut().filter(|_| is_confirmed)
    }

    fn give_turn(&mut self) {
        self.admission.lack.iter_mut().for_each(|lack| lack.turn_us = self.now_us + TURN_US);
        self.admission.copying_until_us = self.now_us + LATE_MS * 1_000;
    }

    /// Returns whether the caller has got the turn.
    pub(super) fn take_turn(&mut self) -> bool {
        let now_us = self.now_us;
        let is_free = self.copying().is_some_and(|lack| now_us >= lack.turn_us);
        if is_free {
            self.give_turn();
        } else if let Some(lack) = &mut self.admission.lack {
            lack.ask_us =
                (lack.ask_us + ASK_APART_US).max(lack.turn_us).clamp(now_us, now_us + ASK_WAIT_US_MAX);
        }
        is_free
    }

    /// Returns whether there was room.
    fn copy_lock(&mut self, key: &str, Lock { owner, fence, .. }: Lock, end_us: u64) -> bool {
        let (is_full, now_us) = (self.usage().why_full().is_some(), self.now_us);
        let votes = &mut self.admission.votes;
        if votes.released.get(&owner.to_string(), now_us).is_some() {
            return true;
        }
        let held = votes.locks.get(key, now_us).map(|(&held, held_us)| (held, held_us));
        if let Some((held, held_us)) = held.filter(|((holder, _), _)| *holder == owner) {
            votes.locks.set(key, held, end_us.max(held_us));
            return true;
        }
        if is_full {
            return false;
        }
        match votes.graces.get(key, now_us) {
            Some((&graced, grace_us)) if held.is_some() || graced == owner => {
                votes.graces.set(key, if graced == owner { owner } else { SEVERAL }, end_us.max(grace_us));
            }
            None if held.is_some() => votes.graces.set(key, owner, end_us),
            _ => votes.locks.set(key, (owner, fence), end_us),
        }
        self.admission.has_copies = true;
        true
    }

    /// Returns whether there was room.
    fn copy_note(&mut self, Note { kind, name, text, left_ms }: &Note) -> bool {
        self.note_vote();
        let left_ms = *left_ms;
        match kind {
            NoteKind::Lock => {
                // The added millisecond makes up for the rounding of both clocks.
                let end_us = self.end_us((left_ms + 1).min(self.admission.ttl_ms().into()));
                let key = self.space.lock_prefix() + name;
                return Lock::parse(text, 0).is_some_and(|lock| self.copy_lock(&key, lock, end_us));
            }
            NoteKind::Revocation => {
                let end_us = self.end_us(left_ms + 1);
                self.admission.votes.revocations.set(name, text.as_str().into(), end_us);
            }
            NoteKind::Start => {
                let key = self.space.started_prefix() + name;
                let copy = JobEntry { left_ms, text: text.clone() };
                if self.read_job(&key).is_none_or(|own| is_newer(&copy, &own)) && left_ms > 0 {
                    self.write_job(&key, text, left_ms);
                }
            }
            NoteKind::Run => {
                let key = self.space.run_prefix() + name;
                if left_ms > self.read_key(&key).map_or(0, |own| own.left_ms) {
                    self.keys.set(&key, Value::Text(text.clone()), Some(left_ms), self.now_us / 1_000);
                }
            }
        }
        true
    }

    /// Returns whether the page counts, and so gives its carrier the turn.
    pub(super) fn write_page(&mut self, carried: &CarriedPage) -> bool {
        let CarriedPage { source, entries, cursor, asked_us, wait_ms, barred, page } = carried;
        let now_us = self.now_us;
        let is_current = self.admission.roster.as_ref().is_some_and(|own| own.roster.entries == *entries);
        let from = entries.iter().position(|entry| entry.process == *source);
        let is_due = is_current && *cursor != LAST_CURSOR && now_us <= asked_us + LATE_MS * 1_000;
        let Some(from) =
            from.filter(|&at| is_due && self.copying().is_some_and(|lack| lack.cursors[at] == *cursor))
        else {
            return false;
        };
        self.admission.votes.tokens.raise_floor(self.keys, self.space, page.sealed, now_us);
        if !page.notes.iter().all(|note| self.copy_note(note)) {
            return false;
        }
        barred.iter().for_each(|&process| self.admission.bar(process));
        self.give_turn();
        let admission = &mut *self.admission;
        let Some(lack) = &mut admission.lack else { return false };
        // Each page counts: the source may catch up itself meanwhile, with locks that its earlier pages lack.
        if *wait_ms > 0 {
            lack.wait_until_us = lack.wait_until_us.max(now_us + wait_ms * 1_000);
        }
        lack.cursors[from] = page.next;
        lack.doubt_us =
            lack.doubt_us.max(now_us.saturating_add_signed(page.complete_ms.saturating_mul(-1_000)));
        // The process's own wait and its own doubt suffice without any copy, so catching up never prolongs them.
        if let Some(lack) =
            admission.lack.take_if(|lack| lack.cursors.iter().all(|&next| next == LAST_CURSOR))
        {
            admission.quarantine_until_us =
                admission.quarantine_until_us.min(lack.wait_until_us).max(admission.firm_until_us);
            admission.doubt_us = admission.doubt_us.min(lack.doubt_us);
            admission.roster.iter_mut().for_each(|own| own.heard = ALL_HEARD);
            (admission.copying_until_us, admission.counted_us) = (0, now_us);
            admission.view += 1;
            admission.write(self.keys, self.space, now_us);
        }
        true
    }
}

/// No start ends before an earlier one, but a shorter interval ends with it, and a copy gains the time of its journey. So between
/// two starts that end together, their ages decide.
fn is_newer(copy: &JobEntry, own: &JobEntry) -> bool {
    let ages = copy.age_ms().zip(own.age_ms()).filter(|_| copy.left_ms.abs_diff(own.left_ms) <= LATE_MS);
    ages.map_or(copy.left_ms > own.left_ms, |(age_ms, own_age_ms)| age_ms < own_age_ms)
}
