//! Statements on one record, which the first three parameters identify.
//!
//! A statement that inserts a record has the hash of its key in `$5`. It yields to both unique indexes: that of the keys,
//! and that of the hashes, which also has the erased keys.

use crate::db::{Statement, sql};

pub(super) const LOOK: Statement = sql!(
    "SELECT state, signature, answer, problem, leased_until_ms - " now ",
         CASE WHEN step = 'NOT_DONE' THEN due_at_ms - " now " END,
         CASE WHEN effect IS NOT NULL THEN state END, CASE WHEN " remembered " THEN state END
     FROM " own_or_erased
);

pub(super) const RECORDED: Statement = sql!("SELECT signature, request FROM " own_or_erased);

/// Adds a request for the reconciler.
pub(super) const ADD: Statement = sql!(
    "INSERT INTO leasehold_once
         (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
     VALUES ($1, $2, $3, $4, $5, $6, 'PENDING', 0, 0, " now ", " now ")
     ON CONFLICT DO NOTHING RETURNING token, " durable
);

/// Adds a request with its holder, as one whose call may have been made. `$8` is the token, `$9` how long the row is
/// leased, and `$10` the step.
pub(super) const START: Statement = sql!(
    "INSERT INTO leasehold_once
         (work, scope, key, signature, lease, request, state, token, leased_until_ms, step, created_at_ms, due_at_ms)
     VALUES ($1, $2, $3, $4, $5, $6, 'PROCESSING', $8, COALESCE(" now " + NULLIF($9, 0), 0), $10, " now ", " now " + $7)
     ON CONFLICT DO NOTHING RETURNING token, " durable
);

/// Adds a record with a token and the end of its row's lease, or changes the existing one if that is free. `$7` is when
/// the record is due.
macro_rules! add_or_change {
    (add [$($added:tt)+] set [$($changed:tt)+] if [$($condition:tt)+]) => {
        Statement {
            // With `DO UPDATE`, PostgreSQL yields to one index only, and a conflict in the other is an error.
            postgres: sql!(
                "WITH added AS (
                     INSERT INTO leasehold_once
                         (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
                     VALUES ($1, $2, $3, $4, $5, $6, 'PENDING', " $($added)+ ", " now ", " now " + $7)
                     ON CONFLICT DO NOTHING RETURNING " registered ", " durable "),
                 changed AS (
                     UPDATE leasehold_once AS r SET " $($changed)+ ", due_at_ms = " now " + $7
                     WHERE NOT EXISTS (SELECT FROM added) AND work = $1 AND scope = $2 AND key = $3 AND signature = $4
                       AND " $($condition)+ " RETURNING " registered ", " durable ")
                 SELECT * FROM added UNION ALL SELECT * FROM changed"
            )
            .postgres,
            sqlite: sql!(
                "INSERT INTO leasehold_once AS r
                     (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
                 VALUES ($1, $2, $3, $4, $5, $6, 'PENDING', " $($added)+ ", " now ", " now " + $7)
                 ON CONFLICT (work, scope, key) DO UPDATE SET " $($changed)+ ", due_at_ms = " now " + $7
                     WHERE r.signature = $4 AND " $($condition)+ "
                 ON CONFLICT DO NOTHING RETURNING " registered
            )
            .sqlite,
        }
    };
}

/// Registers the token of a lease. Returns the record as it is *after* that, when no earlier holder can
/// change it.
pub(super) const REGISTER_NEW: Statement =
    add_or_change!(add ["$8, 0"] set ["token = $8"] if ["r.token < $8 AND " free]);

/// Like `REGISTER_NEW`, for a request that was read from its record. If the record has been removed since,
/// the request was finished, and must not run again.
pub(super) const REGISTER: Statement = sql!(
    "UPDATE leasehold_once AS r SET token = $6, due_at_ms = " now " + $5
     WHERE work = $1 AND scope = $2 AND key = $3 AND signature = $4 AND token < $6 AND " free "
     RETURNING " registered ", " durable
);

/// Like `REGISTER_NEW`, for a row that is itself the lease. Takes the row with the next token if it is free.
pub(super) const TAKE_NEW: Statement = add_or_change!(
    add ["1, " now " + $8"] set ["token = r.token + 1, leased_until_ms = " now " + $8"] if [free]
);

/// Like `TAKE_NEW`, for a request that was read from its record.
pub(super) const TAKE: Statement = sql!(
    "UPDATE leasehold_once AS r SET token = token + 1, leased_until_ms = " now " + $6, due_at_ms = " now " + $5
     WHERE work = $1 AND scope = $2 AND key = $3 AND signature = $4 AND " free "
     RETURNING " registered ", " durable
);

/// Reads the record for the holder that registered last.
pub(super) const REREAD: Statement = sql!(
    "SELECT " registered " FROM leasehold_once
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished
);

/// Extends the lease of a row. A row that its holder has released stays free.
pub(super) const RENEW: Statement = sql!(
    "UPDATE leasehold_once SET leased_until_ms = " now " + $5
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND leased_until_ms > 0 AND " unfinished "
     RETURNING token, " durable
);

/// A record without a step may be begun already, by an earlier release that had no steps.
pub(super) const BEGIN: Statement = sql!(
    "UPDATE leasehold_once SET state = 'PROCESSING', step = $5
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished "
       AND (state = 'PENDING' OR step IS NULL) AND effect IS NULL AND refusal IS NULL
     RETURNING token, " durable
);

pub(super) const TAKE_BEGIN_BACK: Statement = sql!(
    "UPDATE leasehold_once SET state = 'PENDING', due_at_ms = " now ", leased_until_ms = 0
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND state = 'PROCESSING' AND effect IS NULL
     RETURNING token, " durable
);

pub(super) const SAVE_EFFECT: Statement = sql!(
    "UPDATE leasehold_once SET effect = $5, refusal = " reversal "
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND state = 'PROCESSING' RETURNING token, " durable
);

/// Locks the record until the transaction ends. A later holder must wait to register. The state may be
/// PENDING if the effect was reported while another instance suspended the request.
pub(super) const LOCK: Statement = sql!(
    "UPDATE leasehold_once SET due_at_ms = due_at_ms
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished " AND " reversal " IS NULL
     RETURNING token, " durable
);

pub(super) const COMPLETE: Statement = sql!(
    "UPDATE leasehold_once
     SET state = 'COMPLETED', answer = $5, expires_at_ms = " now " + $6, leased_until_ms = 0, problem = NULL
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished " RETURNING token, " durable
);

/// `$7` says whether the key is to be remembered. If not, the step tells the trigger in `schema/`.
pub(super) const REFUSE: Statement = sql!(
    "UPDATE leasehold_once
     SET state = 'FAILED', problem = $5, expires_at_ms = " now " + $6, leased_until_ms = 0,
         step = CASE $7 WHEN 1 THEN step ELSE 'DATABASE' END
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished "
       AND (effect IS NULL OR refusal IS NOT NULL)
     RETURNING token, " durable
);

/// Suspends the request. `$10` says whether its outcome is decided. If not, a decision made in the meantime
/// takes precedence. `$11` says whether the request counts as new.
pub(super) const SUSPEND: Statement = sql!(
    "UPDATE leasehold_once
     SET state = $5, step = $6, unknown_count = $7, problem = $8, due_at_ms = " now " + $9, leased_until_ms = 0,
         created_at_ms = CASE $11 WHEN 1 THEN " now " ELSE created_at_ms END
     WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished "
       AND ($10 = 1 OR (effect IS NULL AND refusal IS NULL))
     RETURNING token, " durable
);

/// A known outside effect overrides a decision to refuse.
pub(super) const DECIDE_EFFECT: Statement = sql!(
    "UPDATE leasehold_once SET effect = $4, refusal = " reversal ", state = 'PROCESSING', due_at_ms = " now "
     WHERE work = $1 AND scope = $2 AND key = $3 AND " unfinished " RETURNING token, " durable
);

/// Keeps the effect of a request that was refused, if it is the first one.
pub(super) const SAVE_LATE_EFFECT: Statement = sql!(
    "UPDATE leasehold_once SET effect = $4
     WHERE work = $1 AND scope = $2 AND key = $3 AND state = 'FAILED' AND effect IS NULL AND NOT " remembered "
     RETURNING token, " durable
);

/// The effect of a request, and the problem in which a later one is noted.
pub(super) const EFFECTS: Statement = sql!("SELECT effect, problem, state, CASE WHEN " remembered " THEN state END, scope, key FROM " own_or_erased);

/// Notes that an effect was reported for a remembered key.
pub(super) const NOTE_AFTER_EXPIRY: Statement = sql!(
    "UPDATE leasehold_once SET effect = 'null', problem = $4
     WHERE work = $1 AND scope = $2 AND key = $3 AND " remembered " RETURNING token, " durable
);

/// Keeps another effect of a completed request for people, and to recognise it when it is reported again.
pub(super) const SAVE_SECOND_EFFECT: Statement = sql!(
    "UPDATE leasehold_once SET problem = $4
     WHERE work = $1 AND scope = $2 AND key = $3 AND state = 'COMPLETED' AND problem IS NULL RETURNING token, " durable
);

/// `$5` says whether a known effect was reversed. Earlier releases would still write it, but not if the state
/// is PENDING.
pub(super) const DECIDE_REFUSAL: Statement = sql!(
    "UPDATE leasehold_once
     SET refusal = $4, state = CASE WHEN effect IS NULL THEN state ELSE 'PENDING' END, due_at_ms = " now "
     WHERE work = $1 AND scope = $2 AND key = $3 AND ($5 = 1 OR effect IS NULL) AND " unfinished "
     RETURNING token, " durable
);

/// The state is PENDING only if no call may have acted. The next token stops a holder that has read the old age, and
/// would suspend the request again.
pub(super) const SEND_NOW: Statement = sql!(
    "UPDATE leasehold_once
     SET created_at_ms = " now ", due_at_ms = " now ", unknown_count = 0, problem = NULL, token = token + 1, leased_until_ms = 0
     WHERE work = $1 AND scope = $2 AND key = $3 AND state = 'PENDING' AND " too_old " RETURNING token, " durable
);

pub(super) const POSTPONE: Statement = sql!(
    "UPDATE leasehold_once SET due_at_ms = " now " + $4
     WHERE work = $1 AND scope = $2 AND key = $3 AND " unfinished " AND due_at_ms <= " now " RETURNING token, " durable
);

/// The first problem is reported at once, even if the request has just been registered.
pub(super) const REPORT: Statement = sql!(
    "UPDATE leasehold_once SET due_at_ms = " now " + $4, unknown_count = unknown_count + 1, problem = $5
     WHERE work = $1 AND scope = $2 AND key = $3 AND " unfinished " AND (due_at_ms <= " now " OR unknown_count = 0)
     RETURNING token, " durable
);
