//! The pages by which a new process catches up. `server/pages.lua` reads them, and `server/catch_up.lua` writes them.
//!
//! A process that has copied all that the other members answer for need not wait for the leases of its predecessors.
//! Each of those leases has the vote of another member too.
//!
//! # Rules
//!
//! Without any one of these, the model or the simulator finds two valid leases, a token that shrinks, or a repeated job.
//!
//! * Pages count only between confirmed processes whose rosters have the same entries. So the source has given up the
//!   predecessors, and grants nothing more with them. A change of the entries begins the copying anew.
//! * The process copies from every other member. Until then, it waits as if it could not copy.
//! * A copy refuses every other owner, also in a renewal. A name may have copies of several owners.
//! * A member passes on its own copies too, its largest token, its revocations, its jobs' last starts, since when it has
//!   forgotten none, and the rest of its quarantine.
//! * At each change of its entries, a member *seals* its tokens. It settles no token of an older lock any more, because
//!   the new process would miss that token.
//! * Catching up ends only the wait for lost memory. Those for a clock, a move or a new set run on.
//! * A process without room for a copy drops none, and waits.
//!
//! A copy of a lease that has ended would block its name. So a page has only locks from before the seal, the first is read
//! after 100 ms, and the new process remembers the releases that overtake a page.

use super::ids::ProcessId;
use super::roster::Entry;

/// The cursor that follows a member's last page.
pub const LAST_CURSOR: u32 = 4_000;
/// A page counts only for so long after its target's last reply.
pub const LATE_MS: u64 = 1_000;

/// What a process has still to copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lack {
    /// When to ask for the turn to carry pages. Zero if the caller has it.
    pub turn_ms: u64,
    /// The next page of each member, in the order of the set's members.
    pub cursors: Vec<u32>,
}

impl Lack {
    /// Parses `MS CURSOR,...` from a reply.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (turn_ms, cursors) = text.split_once(' ')?;
        let cursors = cursors.split(',').map(|cursor| cursor.parse().ok()).collect::<Option<_>>()?;
        Some(Self { turn_ms: turn_ms.parse().ok()?, cursors })
    }
}

/// What a note in a page is. Its letter is the discriminant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum NoteKind {
    /// A lock, with the text `OWNER:TOKEN`. A grace lock has the token 0.
    Lock = b'l',
    /// A revocation, named by its owner.
    Revocation = b'v',
    /// A job's last start.
    Start = b'j',
    /// A job's last run.
    Run = b'r',
}

impl NoteKind {
    /// The kind with this letter.
    #[must_use]
    pub fn of(letter: u8) -> Option<Self> {
        [Self::Lock, Self::Revocation, Self::Start, Self::Run].into_iter().find(|kind| *kind as u8 == letter)
    }
}

/// One thing that a member answers for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    /// What it is.
    pub kind: NoteKind,
    /// The name as in a key, without the namespace.
    pub name: String,
    /// Its text.
    pub text: String,
    /// How long it still lasts.
    pub left_ms: u64,
}

/// A part of what a member answers for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The cursor of the next page.
    pub next: u32,
    /// The member's largest token when it gave up the predecessors.
    pub sealed: u64,
    /// For how long its memory has had every record of a job. Negative while that time has not begun.
    pub complete_ms: i64,
    /// The notes.
    pub notes: Vec<Note>,
}

/// A page, with what its source said in the same reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedPage {
    /// The process that has served it.
    pub source: ProcessId,
    /// That process's entries.
    pub entries: Vec<Entry>,
    /// The cursor of this page.
    pub cursor: u32,
    /// The target's clock in a reply from before the page was read, in microseconds.
    pub asked_us: u64,
    /// The rest of the source's quarantine.
    pub wait_ms: u64,
    /// The processes that the source has barred.
    pub barred: Vec<ProcessId>,
    /// The page.
    pub page: Page,
}
