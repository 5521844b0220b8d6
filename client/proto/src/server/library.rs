//! The function library that endpoints run; `head.lua` has its layout.
//!
//! A client with a newer library replaces the server's in one transaction, in which the old library passes its memory
//! on. No client downgrades the library, so a new version must keep all operations that the last release calls.
//!
//! A client that may not load libraries uses the one on the server, if that has version 15 or later. The memory of an
//! older library is incomplete, so its successor takes none of it, and begins with a quarantine. A client tells its
//! own library's version when it joins, so that a later library can refuse older clients.

/// A file as a block, after the names that it shares with later files. The file assigns those without `local`. Its other
/// names end with the block, because a Lua function may have only 200 at a time.
macro_rules! block {
    ($file:literal $(: $first:ident $(, $others:ident)*)?) => {
        concat!(
            "\n",
            $("local ", stringify!($first), $(", ", stringify!($others),)* "\n",)?
            "do -- ", $file, "\n",
            include_str!($file),
            "end\n",
        )
    };
}

/// The whole text. It has no settings, so all clients of a server share it.
pub const LIBRARY: &str = concat!(
    include_str!("head.lua"),
    "\n-- Runs on the first call: while Redis loads a library, neither its commands nor Lua's functions are available.\n",
    "local function make_library()\n",
    include_str!("common.lua"),
    block!("peers.lua": read_peers, peers_text, introduce),
    block!("notes.lua":
        SHARDS, new_notes, note_name, note_on, add_note, drop_note, sweep_notes, weigh_notes),
    block!("record.lua":
        QUARANTINE_MS_MIN, QUARANTINE_MS_MAX, PROMOTED, FAILOVERS, is_for_failovers, spaces, callers,
        has_voted, promotion_id, new_space, read_record, random_id, clock_by_record, write_record, update_plain,
        hold_votes, outlasting_ms, start_quarantine, quarantine_left_ms),
    block!("copies.lua":
        EVICTED, is_copying, copies, job_copies, budget_bytes, queue_bytes, set_budget, why_full,
        has_room_for_queues, copy_of, put_back_locks, begin_copies, handle_loss, forget_spaces),
    block!("waiters.lua":
        client_of, close_queue, queue_of, open_queue, count_waiters, rank_of, add_waiter, remove_waiter,
        sweep_queues),
    block!("counters.lua": PROPOSAL_SLACK_US, counter_of, fold_counters),
    block!("inspection.lua":
        inspected_us, replication, trouble, is_promoted, has_replicated, history, is_cluster, CLUSTER, counts_evictions,
        counts_only_writes, INSPECTION_US, has_evicted, is_inspection_due, count_eavesdroppers, is_forbidden,
        reason_of, inspect),
    block!("migration.lua": check_key, check_some_keys, check_slot),
    block!("settle.lua": touch_record, is_settled, settle),
    block!("locks.lua":
        GRANTED, RELEASED, HELD, MISSING, NOT_A_LOCK, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED,
        WAITING, judge, lock_of, token_of, grace_of, copy_lock, prolong, drop_notes, delete, take_as, take,
        yes, unless_revoked, extend, restore, advance_token, grace, validate),
    block!("queue.lua":
        restore_or_claim, place_of, tend_queue, enqueue, keep_place, hand_over, leave_queue),
    block!("acquire_release.lua": acquire, release),
    block!("schedule.lua":
        has_room_for_jobs, copy_job, job_left_ms, lost_jobs_us, last_start, last_start_before_set, record_start),
    block!("batch.lua": LENGTHS, run_operation, at, begin),
    block!("fast_path.lua":
        space_of, begin_for, has_queue_or_copy, acquire_fast, acquire_by_keys, extend_by_keys,
        release_by_keys),
    block!("single.lua"),
    block!("fast_batch.lua"),
    block!("write.lua"),
    block!("carry.lua"),
    block!("roster.lua": propose, votes_left_ms, confirm, roster_text),
    block!("join.lua"),
    block!("show.lua"),
    block!("upgrade.lua"),
    "\nreturn functions\nend\n\n",
    include_str!("register.lua"),
);

/// The version of the text: a client replaces an older one, and leaves a newer one alone.
///
/// Clients of one version and the next share a set, so a new version only adds (`head.lua`). A client tells this number
/// when it joins, so that a later library can refuse clients that are too old.
pub const LIBRARY_VERSION: u32 = 16;

/// The oldest version with which a client votes, if it may not replace it. `upgrade.lua` has the same number.
pub const LIBRARY_VERSION_MIN: u32 = 15;

/// A function library, as a client loads it. Tests of upgrades have others than the current one.
#[derive(Clone, Copy, Debug)]
pub struct Library {
    /// The whole text.
    pub text: &'static str,
    /// Its version.
    pub version: u32,
}

impl Library {
    /// The one of this crate.
    pub const CURRENT: Self = Self { text: LIBRARY, version: LIBRARY_VERSION };
}
