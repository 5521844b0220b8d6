//! Writes events, whose numbers must grow, because they are delivered in this order. On a logical replica, which has
//! the events but not the position of the sequence, the numbers start again.

use super::{OnceDb, Statement, Value, setup, sql};

/// Writes an event, unless another one has its number. Also returns a later event, which only exists if the numbers
/// have started again, from 1.
///
/// The event is never due for a relay of version 1, which would send its number in place of its idempotency key.
const WRITE: Statement = sql!(
    "INSERT INTO leasehold_outbox AS e (topic, key, payload, idempotency_key, created_at_ms, due_at_ms)
     VALUES ($1, $2, $3, " uuid ", " now ", " never ") ON CONFLICT (id) DO NOTHING RETURNING id, " later_event
);

const REMOVE: Statement = sql!("DELETE FROM leasehold_outbox WHERE id = $1 RETURNING id");

/// Lets the sequence continue after the last event. Returns 0 if there is nothing to do, and -1 if the user may write
/// events, but not change the sequence.
const CONTINUE: Statement = Statement {
    postgres: "SELECT CASE WHEN last IS NULL OR current_setting('transaction_read_only') = 'on'
                 OR NOT has_table_privilege('leasehold_outbox', 'INSERT') THEN 0
             WHEN NOT has_sequence_privilege(sequence, 'UPDATE') THEN -1
             WHEN last > COALESCE(pg_sequence_last_value(sequence), 0) THEN setval(sequence, last) ELSE 0 END
         FROM (SELECT CAST(pg_get_serial_sequence('leasehold_outbox', 'id') AS REGCLASS) AS sequence,
                   (SELECT MAX(id) FROM leasehold_outbox) AS last) AS numbers",
    sqlite: "SELECT 0",
};

/// Writes an event with this topic, key and payload. Returns its number.
pub(crate) async fn write_event<D: OnceDb>(
    connection: &mut D::Connection,
    event: Vec<Value>,
) -> Result<i64, sqlx::Error> {
    for _ in 0..3 {
        let mut id = 0;
        if let Some(mut row) = D::fetch(connection, &WRITE, event.clone()).await?.pop() {
            id = row.int()?;
            if row.int()? == 0 {
                return Ok(id);
            }
        }
        D::fetch(connection, &REMOVE, vec![id.into()]).await?;
        continue_numbers::<D>(connection).await?;
    }
    Err(setup(
        "the numbers of events have started again, as on a logical replica; let the owner of the tables run `leasehold-once create-tables`",
    ))
}

async fn continue_numbers<D: OnceDb>(connection: &mut D::Connection) -> Result<i64, sqlx::Error> {
    D::fetch(connection, &CONTINUE, Vec::new()).await?.pop().ok_or(sqlx::Error::RowNotFound)?.int()
}

/// Checks the numbers when a service starts, in a transaction that the caller rolls back. The sequence keeps its new
/// position.
pub(super) async fn check<D: OnceDb>(connection: &mut D::Connection) -> Result<(), sqlx::Error> {
    // A user who may not read events has no use for their numbers.
    match continue_numbers::<D>(connection).await.unwrap_or_default() {
        0 => {}
        -1 => drop(write_event::<D>(connection, vec!["".into(), "".into(), "null".into()]).await?),
        last => tracing::warn!(
            last,
            "the numbers of events had started again, as on a logical replica, and continue"
        ),
    }
    Ok(())
}
