//! Adds remedies to database errors whose own text has none.

use super::setup;

/// Adds the remedy to an error from this crate's own statements. Other errors stay unchanged, because callers
/// check their codes.
pub(super) fn explain(error: sqlx::Error) -> sqlx::Error {
    let Some(cause) = error.as_database_error() else { return error };
    let message = cause.message();
    let remedy = match cause.code().as_deref() {
        // insufficient_privilege
        Some("42501") => {
            "let a user that may do this run `leasehold-once create-tables` or OnceDb::SCHEMA, and GRANT SELECT, INSERT, UPDATE, DELETE ON \
             leasehold_once, leasehold_outbox, leasehold_fence to the service's user"
        }
        // in_failed_sql_transaction
        Some("25P02") => "an earlier error in this transaction was ignored; return it from the step",
        // program_limit_exceeded
        Some("54000") if message.contains("index row") => {
            "use a shorter name or key; if a waiting event stops a migration, let the old release deliver it first"
        }
        // undefined_table, undefined_column
        Some("42P01" | "42703") => MISSING,
        _ if message.starts_with("no such ") || message.contains(" has no column named ") => MISSING,
        _ => return error,
    };
    setup(format!("{message}; {remedy}"))
}

const MISSING: &str = "the tables of leasehold-once are missing, changed, or those of another release; call leasehold_once::create_tables \
                       when the service starts, or compare them with once/docs/databases.md";
