//! Requests that are recorded in a transaction, and completed after its commit.

use std::time::Duration;

use leasehold_once::{
    CallError, DatabaseWork, Failure, InSteps, Key, Leases, Once, OnceDb, Outcome, RunError, Settings,
    StepId, Steps, Tx, Work,
};
use sqlx::Pool;

use crate::databases::on_both_databases;
use crate::payments::written;

/// A payment that requests a parcel.
struct Sales;
/// A parcel that requests a mail.
struct Parcels;
struct Mails;

macro_rules! chain {
    ($database:ty) => {
        impl Steps<$database> for Sales {
            const NAME: &'static str = "sales";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = String;
            type Effect = ();
            type Answer = ();

            async fn act(&self, _: &StepId, _: &String) -> Result<(), CallError> {
                Ok(())
            }

            async fn settle(&self, tx: &mut Tx<'_, $database>, order: &String, (): &()) -> Outcome<()> {
                Ok(tx.request::<Parcels>(&Key::new(order), order).await?)
            }
        }

        impl DatabaseWork<$database> for Parcels {
            const NAME: &'static str = "parcels";
            type Request = String;
            type Answer = ();

            async fn commit(&self, tx: &mut Tx<'_, $database>, order: &String) -> Outcome<()> {
                if order == "nowhere" {
                    return Err("no such address".into());
                }
                Ok(tx.request::<InSteps<Mails>>(&Key::new(order), order).await?)
            }
        }

        impl Steps<$database> for Mails {
            const NAME: &'static str = "mails";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = String;
            type Effect = u32;
            type Answer = ();

            async fn act(&self, _: &StepId, _: &String) -> Result<u32, CallError> {
                Ok(250)
            }

            async fn settle(&self, tx: &mut Tx<'_, $database>, order: &String, _: &u32) -> Outcome<()> {
                let insert = sqlx::query("INSERT INTO ledger (order_id, charge) VALUES ($1, 'mailed')");
                insert.bind(order).execute(&mut **tx).await?;
                tx.event("mails", order, order).await.map(drop).map_err(Failure::from)
            }
        }
    };
}
chain!(sqlx::Sqlite);
chain!(sqlx::Postgres);

fn once<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W, reconcile_every: Duration) -> Once<D, W> {
    let mut settings = Settings::default();
    settings.reconcile_every = reconcile_every;
    Once::with_settings(pool.clone(), Leases::database(), work, settings)
}

const NEVER: Duration = Duration::from_secs(3_600);

on_both_databases! {
    async fn a_payment_a_parcel_and_a_mail_follow_each_other(pool) {
        let soon = Duration::from_millis(20);
        let (sales, _parcels, mails) = (once(&pool, InSteps(Sales), soon), once(&pool, Parcels, soon), once(&pool, InSteps(Mails), soon));
        for _ in 0..2 {
            sales.run(Key::new("7"), "7".to_owned()).await.unwrap();
        }
        let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
        while written::<Db>(&pool).await != (1, 1) {
            assert!(tokio::time::Instant::now() < deadline, "{:?}", mails.status().await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        mails.run(Key::new("7"), "7".to_owned()).await.unwrap();
        assert_eq!(written::<Db>(&pool).await, (1, 1));
    }

    async fn a_request_is_part_of_its_transaction(pool) {
        let mails = once(&pool, InSteps(Mails), NEVER);
        let (first, a, b) = (Key::new("1"), "a".to_owned(), "b".to_owned());
        let mut tx = pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<InSteps<Mails>>(&first, &a).await.unwrap();
        tx.rollback().await.unwrap();
        assert_eq!(mails.reconcile().await.unwrap(), 0);

        for _ in 0..2 {
            let mut tx = pool.begin().await.unwrap();
            Tx::<Db>::new(&mut tx).request::<InSteps<Mails>>(&first, &a).await.unwrap();
            tx.commit().await.unwrap();
            mails.reconcile().await.unwrap();
            assert_eq!(written::<Db>(&pool).await, (1, 1));
        }
        let mut tx = pool.begin().await.unwrap();
        let other = Tx::<Db>::new(&mut tx).request::<InSteps<Mails>>(&first, &b).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
    }

    async fn a_request_that_fails_is_seen_and_can_be_refused(pool) {
        let parcels = once(&pool, Parcels, NEVER);
        let (key, order) = (Key::new("7"), "nowhere".to_owned());
        let mut tx = pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<Parcels>(&key, &order).await.unwrap();
        tx.commit().await.unwrap();
        assert_eq!(parcels.reconcile().await.unwrap(), 0);
        assert_eq!(parcels.status().await.unwrap().unresolved, 1);
        let problem: String = sqlx::query_scalar::<Db, _>("SELECT problem FROM leasehold_once").fetch_one(&pool).await.unwrap();
        assert_eq!(problem, "no such address");
        parcels.refuse(&key, "the customer is gone").await.unwrap();
        let refused = parcels.run(key, order).await;
        assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "the customer is gone"), "{refused:?}");
    }

    async fn everything_that_is_due_is_completed_without_a_pause(pool) {
        let mails = once(&pool, InSteps(Mails), NEVER);
        let mut tx = pool.begin().await.unwrap();
        for n in 0..250 {
            Tx::<Db>::new(&mut tx).request::<InSteps<Mails>>(&Key::new(n.to_string()), &n.to_string()).await.unwrap();
        }
        tx.commit().await.unwrap();
        // One search returns 200 requests. SQLite may be too busy for some of them.
        let completed = mails.reconcile().await.unwrap();
        assert!(completed > 200, "{completed}");
    }
}
