//! Where leases come from: three Redis servers, or the database itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use leasehold::Lease;
use tokio::task::AbortHandle;

use crate::{clock, locked};

/// Provides the leases that keep two instances from working on the same request.
///
/// All instances of a service must use the same variant. Both are safe, because the database checks the token
/// in the transaction that writes. They differ in the cost of waiting and of failover.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Leases {
    /// Leases of `leasehold`, on three Redis servers. Waiting requests put no load on the database, and the
    /// same leases can protect other resources.
    Redis(leasehold::Client),
    /// The row of the record is the lease, without Redis. This is enough if all instances write to one
    /// database, because nothing can be committed without it anyway. A holder renews its row after each third
    /// of the TTL.
    Database {
        /// How long the row stays taken after a crash.
        ttl: Duration,
    },
}

impl Leases {
    /// Uses the row of the record as the lease. After a crash, it stays taken for 10 s.
    #[must_use]
    pub const fn database() -> Self {
        Self::Database { ttl: Duration::from_secs(10) }
    }
}

impl From<leasehold::Client> for Leases {
    fn from(client: leasehold::Client) -> Self {
        Self::Redis(client)
    }
}

/// A lease on one record.
#[derive(Debug)]
pub(crate) enum Held {
    Lease(Lease),
    Row(RowLease),
}

impl Held {
    /// Whether the lease is still exclusive, as far as this process can tell.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Self::Lease(lease) => lease.is_valid(),
            Self::Row(row) => row.is_valid(),
        }
    }
}

/// A row that serves as a lease. It is renewed until this value is dropped.
#[derive(Debug)]
pub(crate) struct RowLease {
    validity: Arc<Validity>,
    renewal: AbortHandle,
}

/// The validity of a row's lease, by [`clock::now`].
#[derive(Debug)]
struct Validity {
    valid_until: Mutex<Duration>,
    is_over: AtomicBool,
}

impl RowLease {
    /// Keeps a row that was taken by a request sent at `t0`. `renew` returns whether this holder still has
    /// the row.
    pub(crate) fn keep(
        t0: Duration,
        ttl: Duration,
        renew: impl Fn() -> BoxFuture<'static, Result<bool, sqlx::Error>> + Send + Sync + 'static,
    ) -> Self {
        // The database's clock may run faster than this one.
        let holds = ttl - ttl / 10;
        let validity =
            Arc::new(Validity { valid_until: Mutex::new(t0 + holds), is_over: AtomicBool::new(false) });
        let renewed = Arc::clone(&validity);
        let renewal = tokio::spawn(async move {
            // The row may have been taken in a slow transaction.
            let mut pause = (ttl / 3).saturating_sub(clock::now().saturating_sub(t0));
            while renewed.is_valid(clock::now()) {
                tokio::time::sleep(std::mem::replace(&mut pause, ttl / 3)).await;
                let t0 = clock::now();
                match tokio::time::timeout(ttl / 3, renew()).await {
                    Ok(Ok(true)) => renewed.extend(clock::now(), t0 + holds),
                    Ok(Ok(false)) => renewed.is_over.store(true, Ordering::Release),
                    // The outcome is unknown. The row stays taken until it expires, and the next renewal may
                    // succeed.
                    Ok(Err(_)) | Err(_) => {}
                }
            }
        });
        Self { validity, renewal: renewal.abort_handle() }
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.validity.is_valid(clock::now())
    }
}

impl Validity {
    fn is_valid(&self, now: Duration) -> bool {
        let valid_until = *locked(&self.valid_until);
        !self.is_over.load(Ordering::Acquire) && now < valid_until
    }

    /// Extends the validity, unless it has ended. Another holder may have had the row in the meantime.
    fn extend(&self, now: Duration, to: Duration) {
        let mut valid_until = locked(&self.valid_until);
        if now < *valid_until {
            *valid_until = to;
        } else {
            self.is_over.store(true, Ordering::Release);
        }
    }
}

impl Drop for RowLease {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}
