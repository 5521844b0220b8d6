//! Customers, who place orders, hang up if it takes too long, and retry until they have an answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use rand::RngExt as _;
use tokio::time::{Instant, sleep, sleep_until};

use crate::http::Http;
use crate::service::Order;

/// Customers, and what they have experienced.
#[derive(Debug, Default)]
pub(crate) struct Customers {
    /// Whether every fourth order has a coupon. Only the last service certainly supports coupons.
    have_coupons: bool,
    next: AtomicU64,
    /// The number of answered orders.
    pub(crate) answered: AtomicU64,
    /// The number of calls that customers gave up.
    pub(crate) hang_ups: AtomicU64,
    /// The number of calls that were answered with an error.
    pub(crate) refusals: AtomicU64,
}

/// How customers behave.
#[derive(Clone, Debug)]
pub(crate) struct Habits {
    /// The number of concurrent customers.
    pub(crate) at_once: usize,
    /// The time between two orders. Zero means as fast as they are answered.
    pub(crate) every: Duration,
    /// How long customers wait before they hang up.
    pub(crate) patience: Duration,
    /// When all customers give up for good.
    pub(crate) give_up: Instant,
}

/// The price of an order without a coupon, in cents.
pub(crate) fn cents(order: u64) -> u32 {
    // Any spread is fine: from 5.00 to 104.99.
    500 + u32::try_from(order.wrapping_mul(7_919) % 10_000).unwrap_or_default()
}

/// The discount of a coupon.
const COUPON_CENTS: u32 = 150;

impl Customers {
    /// Creates customers who have a coupon for every fourth order.
    pub(crate) fn with_coupons() -> Self {
        Self { have_coupons: true, ..Self::default() }
    }

    fn order_of(&self, number: u64) -> Order {
        let coupon_cents = (self.have_coupons && number.is_multiple_of(4)).then_some(COUPON_CENTS);
        Order { id: format!("order-{number}"), cents: cents(number), coupon_cents }
    }

    /// The total price of this many orders.
    pub(crate) fn owe_cents(&self, orders: u64) -> u64 {
        (0..orders).map(|number| u64::from(self.order_of(number).price())).sum()
    }

    /// Places orders at the services. Returns when all of them are answered, or the customers have given up.
    pub(crate) async fn order(self: &Arc<Self>, orders: u64, services: &[String], habits: &Habits) {
        let services: Arc<[String]> = services.iter().map(|url| format!("{url}/pay")).collect();
        let http = Http::new();
        let began = Instant::now();
        let customers: Vec<_> = (0..habits.at_once)
            .map(|_| {
                let (all, services, http) = (Arc::clone(self), Arc::clone(&services), http.clone());
                let habits = habits.clone();
                tokio::spawn(async move {
                    loop {
                        let number = all.next.fetch_add(1, Ordering::Relaxed);
                        if number >= orders {
                            return;
                        }
                        let turn = u32::try_from(number).unwrap_or(u32::MAX);
                        sleep_until(began + habits.every.saturating_mul(turn)).await;
                        if !all.insist(number, &services, &http, &habits).await {
                            return;
                        }
                    }
                })
            })
            .collect();
        for customer in customers {
            if let Err(error) = customer.await {
                eprintln!("a customer failed: {error}");
            }
        }
    }

    /// Repeats an order until it is paid. Returns `false` if this takes too long.
    async fn insist(&self, number: u64, services: &[String], http: &Http, habits: &Habits) -> bool {
        let (order, mut tries) = (self.order_of(number), 0_u32);
        while Instant::now() < habits.give_up {
            // Only a server that supports coupons offers them, so these orders go to such a server.
            let first = if order.coupon_cents.is_some() { services.len() - 1 } else { 0 };
            let service = &services[rand::rng().random_range(first..services.len())];
            // Back off after a few tries, or the retries alone keep a slow machine from answering any order.
            tries += 1;
            let factor = 1 << tries.saturating_sub(4).min(4);
            match http.post(service, Some(&order.id), &order, habits.patience * factor).await {
                Ok((StatusCode::OK, _)) => {
                    self.answered.fetch_add(1, Ordering::Relaxed);
                    return true;
                }
                Ok(_) => self.refusals.fetch_add(1, Ordering::Relaxed),
                Err(_) => self.hang_ups.fetch_add(1, Ordering::Relaxed),
            };
            let pause_ms = rand::rng().random_range(100..400);
            sleep(Duration::from_millis(pause_ms) * factor).await;
        }
        false
    }
}
