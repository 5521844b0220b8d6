//! The function library that endpoints run; `head.lua` has its layout.
//!
//! A client with a newer library replaces the server's in one transaction, in which the old library passes its memory
//! on. No client downgrades the library, so a new version must keep all operations that the last release calls.
//!
//! A client that may not load libraries needs version 17 or later on the server. The memory of a
//! library before 16 is incomplete, so its successor takes none of it, and begins with a quarantine. A client tells its
//! own library's version when it joins, so that a later library can refuse older clients.

/// A file as a block, after the names that it shares with later files. The file assigns those without `local`. Its other
/// names end with the block, because a Lua function may have only 200 at a time. For that reason, a file that no fast path
/// needs may share one table.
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
    block!("addresses.lua": Members),
    block!("notes.lua":
        vote_tally, job_tally, new_notes, shard_of, assume_shard, note_on, left_ms_of, count_notes, set_note, drop_note,
        sweep_share, sweep_notes, visit_page),
    block!("budget.lua": queue_bytes, set_budget, why_full, has_room_for_batch, has_room_for_queues,
        has_room_for_jobs, collect_garbage),
    block!("record.lua":
        QUARANTINE_MS_MIN, QUARANTINE_MS_MAX, PROMOTED, EVICTED, FAILOVERS, is_for_failovers, spaces, callers,
        has_voted, promotion_id, new_space, forget_spaces, read_record, clock_by_record, write_record,
        hold_votes, outlasting_ms, start_quarantine, handle_loss, quarantine_left_ms, quarantine_for_ms,
        wait_for_memory, wait_with_others, end_quarantine),
    block!("waiters.lua":
        client_of, close_queue, queue_of, open_queue, count_waiters, rank_of, add_waiter, remove_waiter,
        sweep_queues),
    block!("tokens.lua":
        PROPOSAL_SLACK_US, MARK_STEP_US, TOKEN_END, drawn_from, write_mark, raise_counter, compare_mark,
        fold_counters, seal_tokens, raise_floor),
    block!("entries.lua": Entries),
    block!("old_clients.lua": OldClients),
    block!("inspection.lua":
        inspected_us, replication, trouble, is_promoted, has_replicated, history, is_cluster, CLUSTER, counts_evictions,
        counts_only_writes, INSPECTION_US, has_evicted, is_inspection_due, count_eavesdroppers, reason_of, check_write,
        may_lock_all, inspect),
    block!("jobs.lua": write_job, read_job),
    block!("old_keys.lua": old_key, adopt_keys, adopt_expected, adopt_counters),
    block!("settle.lua": is_settled, settle),
    block!("locks.lua":
        GRANTED, RELEASED, HELD, MISSING, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED, WAITING, SEVERAL,
        SEALED, is_owned, token_of, hold, take, yes, as_holder, unless_revoked, extend, restore, advance_token, grace, validate),
    block!("schedule.lua": lost_jobs_us, last_start, record_start),
    "\ndo -- the operations, whose names no later file needs\n",
    block!("queue.lua":
        restore_or_claim, place_of, tend_queue, enqueue, keep_place, hand_over, leave_queue),
    block!("acquire_release.lua": acquire, release),
    block!("batch.lua": LENGTHS, run_operation, at, is_plain, is_restricted, begin, begin_votes),
    block!("fast_path.lua":
        space_of, begin_for, acquire_fast, extend_fast, release_fast, acquire_by_keys, extend_by_keys,
        release_by_keys),
    block!("single.lua"),
    block!("fast_batch.lua"),
    block!("write.lua"),
    block!("carry.lua"),
    "end\n",
    block!("roster.lua": propose, vacate, locate, votes_left_ms, confirm, roster_text),
    block!("pages.lua": read_page),
    block!("catch_up.lua": take_turn, write_page, lack_text),
    "\ndo -- the requests about membership, whose names no later file needs\n",
    block!("other_sets.lua": find_other_sets),
    block!("join.lua"),
    "end\n",
    block!("show.lua"),
    block!("upgrade.lua"),
    "\nreturn functions\nend\n\n",
    include_str!("register.lua"),
);

/// The version of the text: a client replaces an older one, and leaves a newer one alone.
///
/// Clients of one version and the next share a set, so a new version only adds (`head.lua`). A client tells this number
/// when it joins, so that a later library can refuse clients that are too old.
pub const LIBRARY_VERSION: u32 = 17;

/// The oldest version with which a client votes, if it may not replace it.
pub const LIBRARY_VERSION_MIN: u32 = 17;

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
