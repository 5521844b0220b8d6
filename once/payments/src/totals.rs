//! Counts and judges the results. Every order must have exactly one charge, one ledger row and one event.

use std::fmt;
use std::time::Duration;

use sqlx::Pool;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::bank::Statement;
use crate::http::Http;
use crate::service::Way;
use crate::service::ledger::Ledger;

/// The totals of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) orders: u64,
    /// Whether each order includes a charge.
    pub(crate) has_bank: bool,
    pub(crate) bank: Statement,
    pub(crate) ledger_rows: u64,
    pub(crate) ledger_orders: u64,
    /// The numbers of reservations and parcels, if there are any. Each order must have one of both.
    pub(crate) steps: Option<[u64; 2]>,
    /// The number of unfinished requests and undelivered events.
    pub(crate) unresolved: u64,
}

impl Totals {
    async fn read<D: Ledger>(orders: u64, way: Way, pool: &Pool<D>, bank: &str) -> Result<Self, Error> {
        let unfinished =
            D::count(pool, "SELECT COUNT(*) FROM leasehold_once WHERE expires_at_ms IS NULL").await?;
        let unsent = D::count(pool, "SELECT COUNT(*) FROM leasehold_outbox WHERE sent_at_ms IS NULL").await?;
        let steps = if way == Way::Steps {
            let reserved = D::count(pool, "SELECT COUNT(*) FROM steps WHERE step = 'reserved'").await?;
            Some([reserved, D::count(pool, "SELECT COUNT(*) FROM steps WHERE step = 'sent'").await?])
        } else {
            None
        };
        // Ask the bank last, so that its figures include everything that was resolved by then.
        let statement = Http::new().get(&format!("{bank}/statement"), Duration::from_secs(10)).await?.1;
        Ok(Self {
            orders,
            has_bank: way.has_bank(),
            bank: statement,
            ledger_rows: D::count(pool, "SELECT COUNT(*) FROM ledger").await?,
            ledger_orders: D::count(pool, "SELECT COUNT(DISTINCT order_id) FROM ledger").await?,
            steps,
            unresolved: unfinished + unsent,
        })
    }

    /// Reads the totals until nothing is unresolved, or the time is up.
    pub(crate) async fn settle<D: Ledger>(
        orders: u64,
        way: Way,
        pool: &Pool<D>,
        bank: &str,
        within: Duration,
    ) -> Result<Self, Error> {
        let deadline = Instant::now() + within;
        loop {
            match Self::read(orders, way, pool, bank).await {
                Ok(totals) if totals.unresolved == 0 || Instant::now() >= deadline => return Ok(totals),
                Err(error) if Instant::now() >= deadline => return Err(error),
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// The number of surplus charges or ledger rows, whichever is larger.
    pub(crate) fn paid_twice(&self) -> u64 {
        let charges = self.bank.charges.saturating_sub(self.bank.orders);
        charges.max(self.ledger_rows.saturating_sub(self.ledger_orders))
    }

    /// The check of every command: all numbers are equal, and nothing is unresolved.
    pub(crate) fn are_even(&self) -> bool {
        let Statement { charges, orders, events, .. } = self.bank;
        let charged = if self.has_bank { [charges, orders] } else { [self.orders; 2] };
        let all = [charged[0], charged[1], events, self.ledger_rows, self.ledger_orders];
        let steps = self.steps.unwrap_or([self.orders; 2]);
        all.iter().chain(&steps).all(|&number| number == self.orders) && self.unresolved == 0
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "orders {}, ", self.orders)?;
        if self.has_bank {
            write!(f, "charges {}, ", self.bank.charges)?;
        }
        if let Some([reservations, parcels]) = self.steps {
            write!(f, "reservations {reservations}, parcels {parcels}, ")?;
        }
        let (ledger_rows, events) = (self.ledger_rows, self.bank.events);
        write!(f, "ledger rows {ledger_rows}, events {events}, unresolved {}", self.unresolved)
    }
}
