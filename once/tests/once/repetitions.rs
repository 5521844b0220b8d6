//! Repeated requests, different requests with the same key, concurrent requests, and callers who hang up.

use std::time::Duration;

use futures::future::join_all;
use leasehold::memory::MemoryEndpoints;
use leasehold_once::{DatabaseWork, Failure, Key, Leases, Once, Outcome, RunError, Settings, Tx};

use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Order, Payments, order, written};

/// Work inside the database.
pub(crate) struct Ledger;

macro_rules! ledger {
    ($database:ty) => {
        impl DatabaseWork<$database> for Ledger {
            const NAME: &'static str = "ledger";
            type Request = Order;
            type Answer = String;

            async fn commit(&self, tx: &mut Tx<'_, $database>, order: &Order) -> Outcome<String> {
                sqlx::query("INSERT INTO ledger (order_id, charge) VALUES ($1, 'none')")
                    .bind(&order.id)
                    .execute(&mut **tx)
                    .await?;
                tx.event("orders", &order.id, order).await?;
                if order.cents == 0 {
                    return Err(Failure::refused("nothing to pay"));
                }
                Ok(format!("{} noted", order.id))
            }
        }
    };
}
ledger!(sqlx::Sqlite);
ledger!(sqlx::Postgres);

on_both_databases! {
    async fn a_repetition_gets_the_stored_answer(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&bank));
        for call in 0..3 {
            let paid = once.answer(Key::new("7"), order("7", 100)).await.unwrap();
            assert_eq!((paid.answer.as_str(), paid.is_replay), ("7 paid", call > 0));
        }
        let other = once.run(Key::new("7"), order("7", 200)).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
        assert_eq!(bank.charged(), (1, 1));
        assert_eq!(written::<Db>(&pool).await, (1, 1));
        let status = once.status().await.unwrap();
        assert_eq!((status.counts.completed, status.counts.replayed, status.counts.conflicts), (1, 2, 1));
        assert_eq!((status.unfinished, status.unresolved, status.outbox_pending), (0, 0, 1));
        assert!(status.to_string().contains("leasehold_once_requests_total{work=\"payments\",outcome=\"replayed\"} 2\n"));
    }

    async fn leases_of_redis_servers_serve_as_well(pool) {
        let endpoints = MemoryEndpoints::new(3).unwrap();
        let locks = leasehold::Client::builder().memory(&endpoints).connect().await.unwrap();
        let bank = Bank::new(Mood::Charges);
        let once = Once::new(pool.clone(), locks, Payments::at(&bank));
        assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        // A finished request needs no lease.
        endpoints.servers().iter().for_each(|server| server.hang());
        assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(bank.charged(), (1, 1));
        assert_eq!(written::<Db>(&pool).await, (1, 1));
    }

    async fn many_at_once_take_effect_once(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&bank));
        let answers = join_all((0..40).map(|_| once.run(Key::new("7"), order("7", 100)))).await;
        assert!(answers.iter().any(Result::is_ok));
        for answer in answers {
            match answer {
                Ok(answer) => assert_eq!(answer, "7 paid"),
                Err(RunError::InProgress { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
        assert_eq!(bank.charged(), (1, 1));
        assert_eq!(written::<Db>(&pool).await, (1, 1));
    }

    async fn work_inside_the_database_needs_one_transaction(pool) {
        let once = Once::new(pool.clone(), Leases::database(), Ledger);
        let answers = join_all((0..40).map(|_| once.run(Key::new("7"), order("7", 100)))).await;
        for answer in answers {
            assert_eq!(answer.unwrap(), "7 noted");
        }
        assert_eq!(written::<Db>(&pool).await, (1, 1));
        // A refusal is also stored as an answer, and writes nothing else.
        for _ in 0..2 {
            let refused = once.run(Key::new("8"), order("8", 0)).await;
            assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "nothing to pay"), "{refused:?}");
        }
        assert_eq!(written::<Db>(&pool).await, (1, 1));
    }

    async fn a_missing_table_is_named_with_its_remedy(pool) {
        sqlx::query("DROP TABLE leasehold_once").execute(&pool).await.unwrap();
        let once = Once::new(pool, Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
        let error = once.run(Key::new("7"), order("7", 100)).await.unwrap_err().to_string();
        assert!(error.contains("call leasehold_once::create_tables when the service starts"), "{error}");
    }

    async fn scopes_keep_callers_apart(pool) {
        // In the background, the reconciler could complete the last request before the call below does.
        let mut settings = Settings::default();
        settings.reconcile_every = Duration::from_secs(3_600);
        let once = Once::with_settings(pool.clone(), Leases::database(), Ledger, settings);
        let nasty = ["", "a", "a\u{0}", "sha256:a", "ü:/_", &"x".repeat(5_000)];
        for scope in nasty {
            for id in nasty {
                let answer = once.run(Key::scoped(scope, id), order(&format!("{}", scope.len()), 1)).await;
                // Without either, all customers would be one.
                assert_eq!(matches!(answer, Err(RunError::EmptyKey)), scope.is_empty() && id.is_empty());
            }
        }
        assert_eq!(written::<Db>(&pool).await, (35, 35));
        // An earlier release may have stored such a request.
        let mut tx = pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<Ledger>(&Key::new(""), &order("7", 1)).await.unwrap();
        tx.commit().await.unwrap();
        assert_eq!(once.reconcile().await.unwrap(), 1);
    }

    async fn a_caller_who_hangs_up_stops_nothing(pool) {
        let bank = Bank::slow();
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&bank));
        let call = tokio::spawn({
            let once = once.clone();
            async move { once.run(Key::new("7"), order("7", 100)).await }
        });
        bank.arrived.acquire().await.unwrap().forget();
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        let again = once.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(again, Err(RunError::InProgress { .. })), "{again:?}");
        bank.may_answer.add_permits(1);
        assert!(once.shutdown(Duration::from_secs(20)).await);
        assert_eq!(bank.charged(), (1, 1));
        assert_eq!(written::<Db>(&pool).await, (1, 1));
        assert!(matches!(once.run(Key::new("8"), order("8", 1)).await, Err(RunError::Shutdown)));
    }
}
