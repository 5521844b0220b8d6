//! Records outlive a release of the service. The next release may have other types, and other bugs.

use std::sync::Arc;
use std::time::Duration;

use leasehold_once::{Key, Leases, Once, Outcome, Resolved, RunError, Settings, StepId, Stored, Tx, Work};
use serde::{Deserialize, Serialize};

use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Order, Payments, order, written};

/// An order of the next release, which has an additional field.
#[derive(Serialize, Deserialize)]
struct NewOrder {
    #[serde(flatten)]
    order: Order,
    #[serde(default)]
    voucher: Option<String>,
}

/// An order of a release that cannot read earlier orders.
#[derive(Serialize, Deserialize)]
struct StrictOrder {
    #[serde(flatten)]
    order: Order,
    currency: String,
}

/// The same payments with another request type.
struct NewPayments<R> {
    payments: Payments,
    order: fn(&R) -> &Order,
}

macro_rules! new_payments {
    ($database:ty) => {
        impl<R: Stored> Work<$database> for NewPayments<R> {
            const NAME: &'static str = "payments";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = R;
            type Effect = String;
            type Answer = String;

            async fn act(&self, id: &StepId, request: &R) -> Outcome<String> {
                Work::<$database>::act(&self.payments, id, (self.order)(request)).await
            }

            async fn resolve(&self, id: &StepId, request: &R) -> Outcome<Resolved<String>> {
                Work::<$database>::resolve(&self.payments, id, (self.order)(request)).await
            }

            async fn commit(
                &self,
                tx: &mut Tx<'_, $database>,
                request: &R,
                charge: &String,
            ) -> Outcome<String> {
                let order = (self.order)(request);
                assert_ne!(order.cents, 13, "no luck");
                Work::<$database>::commit(&self.payments, tx, order, charge).await
            }
        }
    };
}
new_payments!(sqlx::Sqlite);
new_payments!(sqlx::Postgres);

fn new_order(id: &str, cents: u32) -> NewOrder {
    NewOrder { order: order(id, cents), voucher: None }
}

/// Unfinished requests are due at once, but only processed when a test says so.
fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.look_after = Duration::ZERO;
    settings.reconcile_every = Duration::from_secs(3_600);
    settings
}

/// Creates an instance of one release. Only one may exist at a time, because a process accepts only one type
/// for each name.
macro_rules! release {
    ($pool:ident, $work:expr) => {
        Once::with_settings($pool.clone(), Leases::database(), $work, settings())
    };
}

fn of_next_release(bank: &Arc<Bank>) -> NewPayments<NewOrder> {
    NewPayments { payments: Payments::at(bank), order: |new: &NewOrder| &new.order }
}

fn with_voucher(id: &str) -> NewOrder {
    NewOrder { voucher: Some("half".into()), ..new_order(id, 100) }
}

on_both_databases! {
    async fn a_field_more_leaves_a_repetition_what_it_is(pool) {
        let bank = Bank::new(Mood::Charges);
        let old = || release!(pool, Payments::at(&bank));
        let new = || release!(pool, of_next_release(&bank));
        // During a rolling deployment, a repeated request may reach either release.
        assert_eq!(old().run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(new().run(Key::new("7"), new_order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(new().run(Key::new("8"), new_order("8", 100)).await.unwrap(), "8 paid");
        assert_eq!(old().run(Key::new("8"), order("8", 100)).await.unwrap(), "8 paid");
        assert_eq!(bank.charged(), (2, 2));

        let other = new().run(Key::new("7"), new_order("7", 200)).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
        let other = new().run(Key::new("7"), with_voucher("7")).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
    }

    async fn a_request_with_a_field_more_waits_for_a_release_that_knows_it(pool) {
        let bank = Bank::new(Mood::Speechless);
        let old = || release!(pool, Payments::at(&bank));
        let new = || release!(pool, of_next_release(&bank));
        for request in [with_voucher("7"), new_order("8", 100)] {
            let unknown = new().run(Key::new(&request.order.id), request).await;
            assert!(matches!(unknown, Err(RunError::Unresolved { .. })), "{unknown:?}");
        }
        sqlx::query("UPDATE leasehold_once SET due_at_ms = 0").execute(&pool).await.unwrap();

        bank.turn(Mood::Charges);
        // The first release would have stored the request without a voucher in the same way.
        assert_eq!(old().reconcile().await.unwrap(), 1);
        assert_eq!(old().status().await.unwrap().unresolved, 1);
        let waits = old().run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(&waits, Err(RunError::Unresolved { problem, .. }) if problem.contains("/voucher")), "{waits:?}");
        assert_eq!(bank.charged(), (1, 1));

        assert_eq!(new().run(Key::new("7"), with_voucher("7")).await.unwrap(), "7 paid");
        // Every release can answer finished requests.
        assert_eq!(old().run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((bank.charged(), written::<Db>(&pool).await), ((2, 2), (2, 2)));
    }

    async fn two_types_of_work_with_one_name_are_not_mixed_up(pool) {
        let (first_bank, second_bank) = (Bank::new(Mood::Charges), Bank::new(Mood::Charges));
        let first = release!(pool, Payments::at(&first_bank));
        let again = release!(pool, Payments::at(&first_bank));
        let second = release!(pool, of_next_release(&second_bank));
        let refused = second.run(Key::new("7"), new_order("7", 100)).await.unwrap_err().to_string();
        assert!(refused.contains("payments::Payments and") && refused.contains("releases::NewPayments<"), "{refused}");
        assert!(second.reconcile().await.is_err());
        assert_eq!(first.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(again.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((first_bank.charged(), second_bank.charged()), ((1, 1), (0, 0)));
    }

    async fn what_a_release_cannot_read_is_unresolved_and_waits_for_one_that_can(pool) {
        let bank = Bank::new(Mood::Speechless);
        let old = || release!(pool, Payments::at(&bank));
        let unknown = old().run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(unknown, Err(RunError::Unresolved { .. })), "{unknown:?}");
        sqlx::query("UPDATE leasehold_once SET unknown_count = 0, problem = NULL, due_at_ms = 0")
            .execute(&pool)
            .await
            .unwrap();

        let strict = NewPayments { payments: Payments::at(&bank), order: |strict: &StrictOrder| &strict.order };
        let strict = release!(pool, strict);
        assert_eq!(strict.reconcile().await.unwrap(), 0);
        assert_eq!(strict.status().await.unwrap().unresolved, 1);
        let problem: String = sqlx::query_scalar::<Db, _>("SELECT problem FROM leasehold_once").fetch_one(&pool).await.unwrap();
        assert!(problem.contains("missing field `currency`"), "{problem}");
        let order_7 = StrictOrder { order: order("7", 100), currency: "EUR".into() };
        let unreadable = strict.run(Key::new("7"), order_7).await;
        assert!(matches!(unreadable, Err(RunError::Json { .. })), "not a word of another key: {unreadable:?}");
        drop(strict);

        bank.turn(Mood::Charges);
        assert_eq!(old().run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(bank.charged(), (1, 1));
    }

    async fn a_panic_after_the_charge_is_unresolved_until_it_is_mended(pool) {
        let bank = Bank::new(Mood::Charges);
        let panicking = release!(pool, of_next_release(&bank));
        let unresolved = panicking.run(Key::new("7"), new_order("7", 13)).await;
        assert!(
            matches!(&unresolved, Err(RunError::Unresolved { problem, .. }) if problem.contains("no luck")),
            "{unresolved:?}"
        );
        assert_eq!(panicking.status().await.unwrap().unresolved, 1);
        assert_eq!(written::<Db>(&pool).await, (0, 0));
        drop(panicking);

        let mended = release!(pool, Payments::at(&bank));
        assert_eq!(mended.run(Key::new("7"), order("7", 13)).await.unwrap(), "7 paid");
        assert_eq!((bank.charged(), written::<Db>(&pool).await), ((1, 1), (1, 1)));
    }
}
