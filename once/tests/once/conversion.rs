//! Work that gets steps in a later release, under the same name. Both releases run during the rollout.

use std::sync::Arc;
use std::time::Duration;

use leasehold_once::admin::{Admin, Decided};
use leasehold_once::{
    CallError, Failure, InSteps, Key, Leases, Once, OnceDb, Outcome, Resolved, RunError, Settings, StepId,
    Steps, Tx, Work,
};
use sqlx::Pool;

use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Order, Payments, order, written};

/// The same payments, with an item that is reserved first.
struct Sales(Payments);

macro_rules! sales {
    ($database:ty) => {
        impl Steps<$database> for Sales {
            const NAME: &'static str = "payments";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = Order;
            type Effect = String;
            type Answer = String;

            async fn reserve(&self, tx: &mut Tx<'_, $database>, _: &Order) -> Outcome<()> {
                let take = sqlx::query("UPDATE stock SET free = free - 1 WHERE free > 0");
                match take.execute(&mut **tx).await?.rows_affected() {
                    0 => Err(Failure::refused("sold out")),
                    _ => Ok(()),
                }
            }

            async fn act(&self, id: &StepId, order: &Order) -> Result<String, CallError> {
                Work::<$database>::act(&self.0, id, order).await.map_err(|failure| match failure {
                    Failure::Refused(reason) => CallError::Refused(reason),
                    Failure::Unknown(error) => CallError::Unknown(error),
                })
            }

            async fn resolve(&self, id: &StepId, order: &Order) -> Result<String, CallError> {
                match Work::<$database>::resolve(&self.0, id, order).await {
                    Ok(Resolved::Done(charge)) => Ok(charge),
                    Ok(Resolved::NotDone) => Err(CallError::not_done("no such charge")),
                    _ => Err("the bank cannot say".into()),
                }
            }

            async fn settle(
                &self,
                tx: &mut Tx<'_, $database>,
                order: &Order,
                charge: &String,
            ) -> Outcome<String> {
                Work::<$database>::commit(&self.0, tx, order, charge).await
            }

            async fn undo(&self, tx: &mut Tx<'_, $database>, _: &Order, _: &str) -> Outcome<()> {
                sqlx::query("UPDATE stock SET free = free + 1").execute(&mut **tx).await?;
                Ok(())
            }
        }
    };
}
sales!(sqlx::Sqlite);
sales!(sqlx::Postgres);

/// An instance of one release. Only one may exist at a time, because a process accepts only one type for each
/// name.
fn release<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W) -> Once<D, W> {
    let mut settings = Settings::default();
    settings.look_after = Duration::ZERO;
    settings.reconcile_every = Duration::from_secs(3_600);
    settings.step_timeout = Duration::from_secs(2);
    Once::with_settings(pool.clone(), Leases::database(), work, settings)
}

fn sales(bank: &Arc<Bank>) -> InSteps<Sales> {
    InSteps(Sales(Payments::at(bank)))
}

macro_rules! stock {
    ($pool:ident, $free:literal) => {
        sqlx::query("CREATE TABLE stock (free BIGINT NOT NULL)").execute(&$pool).await.unwrap();
        sqlx::query(concat!("INSERT INTO stock VALUES (", $free, ")")).execute(&$pool).await.unwrap();
    };
}

macro_rules! free {
    ($pool:ident) => {
        sqlx::query_scalar::<Db, i64>("SELECT free FROM stock").fetch_one(&$pool).await.unwrap()
    };
}

/// Records a request that no instance has started.
macro_rules! record {
    ($pool:ident, $key:ident) => {
        let mut tx = $pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<InSteps<Sales>>(&$key, &order("7", 100)).await.unwrap();
        tx.commit().await.unwrap();
    };
}

on_both_databases! {
    async fn a_charge_whose_answer_was_lost_is_found_by_the_release_with_steps(pool) {
        stock!(pool, 5);
        let bank = Bank::slow();
        let old = release(&pool, Payments::at(&bank));
        let lost = old.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(lost, Err(RunError::Unresolved { .. })), "{lost:?}");
        drop(old);
        bank.may_answer.add_permits(10);
        while bank.charged().0 == 0 {
            tokio::task::yield_now().await;
        }

        let new = release(&pool, sales(&bank));
        for _ in 0..2 {
            assert_eq!(new.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        }
        assert_eq!((bank.charged(), free!(pool), written::<Db>(&pool).await), ((1, 1), 4, (1, 1)));
    }

    async fn nothing_is_charged_that_cannot_be_reserved(pool) {
        stock!(pool, 0);
        let bank = Bank::new(Mood::Speechless);
        let old = release(&pool, Payments::at(&bank));
        let unknown = old.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(unknown, Err(RunError::Unresolved { .. })), "{unknown:?}");
        drop(old);

        bank.turn(Mood::Charges);
        let new = release(&pool, sales(&bank));
        // The first call may still arrive at the bank, so this is no refusal.
        let sold_out = new.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(&sold_out, Err(RunError::Unresolved { problem, .. }) if problem.contains("sold out")), "{sold_out:?}");
        assert_eq!(bank.charged(), (0, 0));
        sqlx::query("UPDATE stock SET free = 1").execute(&pool).await.unwrap();
        assert_eq!(new.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((bank.charged(), free!(pool)), ((1, 1), 0));
    }

    async fn a_charge_for_what_is_sold_out_ends_with_a_refund(pool) {
        stock!(pool, 0);
        let bank = Bank::new(Mood::Charges);
        let once = release(&pool, sales(&bank));
        let (key, admin) = (Key::new("7"), Admin::new(pool.clone()));
        record!(pool, key);
        once.settle(&key, "ch_7".to_owned()).await.unwrap();
        let paid = once.run(key.clone(), order("7", 100)).await;
        assert!(matches!(&paid, Err(RunError::Unresolved { problem, .. }) if problem.contains("sold out")), "{paid:?}");
        assert!(matches!(once.refuse(&key, "sold out").await, Err(RunError::TookEffect { .. })));
        assert_eq!(admin.refuse("payments", &key, "sold out").await.unwrap(), Decided::Known("\"ch_7\"".to_owned()));

        assert_eq!(admin.refuse_reversed("payments", &key, "refunded").await.unwrap(), Decided::Recorded);
        // The bank reports each change of a charge, and the item is back.
        sqlx::query("UPDATE stock SET free = 1").execute(&pool).await.unwrap();
        once.settle(&key, "ch_7".to_owned()).await.unwrap();
        let refused = once.run(key, order("7", 100)).await;
        assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "refunded"), "{refused:?}");
        assert_eq!((bank.charged(), free!(pool), written::<Db>(&pool).await), ((0, 0), 1, (0, 0)));
        assert_eq!(once.status().await.unwrap().counts.late_effects, 0);
    }

    async fn a_charge_is_completed_that_was_reported_while_another_release_left_the_request(pool) {
        stock!(pool, 5);
        let bank = Bank::new(Mood::Charges);
        let once = release(&pool, sales(&bank));
        let key = Key::new("7");
        record!(pool, key);
        // An instance without steps wrote the state back that it had read before the report.
        let left = "UPDATE leasehold_once SET effect = '\"ch_7\"', state = 'PENDING'";
        sqlx::query(left).execute(&pool).await.unwrap();
        assert_eq!(once.run(key, order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((bank.charged(), free!(pool), written::<Db>(&pool).await), ((0, 0), 4, (1, 1)));
    }

    async fn work_without_steps_leaves_a_request_in_steps_alone(pool) {
        stock!(pool, 5);
        let bank = Bank::new(Mood::Speechless);
        let new = release(&pool, sales(&bank));
        let unknown = new.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(unknown, Err(RunError::Unresolved { .. })), "{unknown:?}");
        drop(new);

        bank.turn(Mood::Charges);
        let old = release(&pool, Payments::at(&bank));
        let left = old.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(&left, Err(RunError::Unresolved { problem, .. }) if problem.contains("Steps")), "{left:?}");
        assert_eq!((bank.charged(), written::<Db>(&pool).await), ((0, 0), (0, 0)));
        drop(old);

        let new = release(&pool, sales(&bank));
        assert_eq!(new.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((bank.charged(), free!(pool)), ((1, 1), 4));
    }

    async fn what_a_webhook_reports_before_the_reservation_is_reserved_too(pool) {
        stock!(pool, 5);
        let bank = Bank::new(Mood::Charges);
        let once = release(&pool, sales(&bank));
        let key = Key::new("7");
        record!(pool, key);
        once.settle(&key, "ch_7".to_owned()).await.unwrap();
        assert_eq!(once.run(key, order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((bank.charged(), free!(pool), written::<Db>(&pool).await), ((0, 0), 4, (1, 1)));
    }
}
