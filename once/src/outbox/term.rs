//! Elects the relay that delivers. A row of `leasehold_fence` is its lease.

use std::time::Duration;

use tokio::runtime::Handle;

use super::table::Table;
use crate::clock;
use crate::db::{OnceDb, Statement, millis, sql};
use crate::leases::RowLease;

/// The row that elects the relay. There is one for the table, whatever the outbox is named.
const RESOURCE: &str = "leasehold_outbox";

const LOOK: Statement =
    sql!("SELECT holder FROM leasehold_fence WHERE resource = $1 AND leased_until_ms > " now);

const TAKE: Statement = sql!(
    "INSERT INTO leasehold_fence AS f (resource, token, leased_until_ms, holder) VALUES ($1, 1, " now " + $2, $3)
     ON CONFLICT (resource) DO UPDATE SET token = f.token + 1, leased_until_ms = excluded.leased_until_ms, holder = excluded.holder
     WHERE f.leased_until_ms <= " now " RETURNING token"
);

const RENEW: Statement = sql!(
    "UPDATE leasehold_fence SET leased_until_ms = " now " + $3 WHERE resource = $1 AND token = $2 AND leased_until_ms > 0
     RETURNING token"
);

const RELEASE: Statement =
    sql!("UPDATE leasehold_fence SET leased_until_ms = 0 WHERE resource = $1 AND token = $2 RETURNING token");

/// A row that this process holds. It is renewed, and released when dropped.
#[derive(Debug)]
pub(super) struct Term<D: OnceDb> {
    lease: RowLease,
    table: Table<D>,
    token: i64,
}

/// The result of an attempt to take a row.
#[derive(Debug)]
pub(super) enum Taken<D: OnceDb> {
    Term(Term<D>),
    /// Another outbox with this name holds the row.
    Held(Option<String>),
}

impl<D: OnceDb> Term<D> {
    /// Takes the row if it is free. Otherwise, this only reads.
    pub(super) async fn take(table: &Table<D>, holder: &str, ttl: Duration) -> Result<Taken<D>, sqlx::Error> {
        if let Some(mut row) = table.store.fetch_first(&LOOK, vec![RESOURCE.into()]).await? {
            return Ok(Taken::Held(row.text_or_null()?));
        }
        let t0 = clock::now();
        let values = vec![RESOURCE.into(), millis(ttl).into(), holder.into()];
        let Some(mut row) = table.store.fetch_first(&TAKE, values).await? else {
            return Ok(Taken::Held(None));
        };
        let token = row.int()?;
        let renewed = table.clone();
        let lease = RowLease::keep(t0, ttl, move || {
            let table = renewed.clone();
            Box::pin(async move {
                let values = vec![RESOURCE.into(), token.into(), millis(ttl).into()];
                Ok(!table.fetch(&RENEW, values).await?.is_empty())
            })
        });
        Ok(Taken::Term(Self { lease, table: table.clone(), token }))
    }

    pub(super) fn is_valid(&self) -> bool {
        self.lease.is_valid()
    }
}

impl<D: OnceDb> Drop for Term<D> {
    /// Releases the row, so that the next relay can start at once. If the process ends first, the row becomes
    /// free when its lease expires.
    fn drop(&mut self) {
        let Ok(runtime) = Handle::try_current() else { return };
        let (table, token) = (self.table.clone(), self.token);
        runtime.spawn(async move {
            if let Err(error) = table.fetch(&RELEASE, vec![RESOURCE.into(), token.into()]).await {
                tracing::debug!(%error, "the relay's row stays taken until its lease expires");
            }
        });
    }
}
