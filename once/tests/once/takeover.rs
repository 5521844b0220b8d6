//! Instances that crash, pause past the end of their lease, or get no answer, and how other instances
//! continue.

use std::time::Duration;

use leasehold_once::{Key, Leases, Once, RunError, Settings};

use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Payments, order, written};

/// Unfinished requests are due at once, but only processed when a test says so.
fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.look_after = Duration::ZERO;
    settings.reconcile_every = Duration::from_secs(3_600);
    settings
}

fn leases() -> Leases {
    Leases::Database { ttl: Duration::from_secs(2) }
}

on_both_databases! {
    async fn a_crash_after_charging_is_completed_and_not_repeated(pool) {
        let bank = Bank::slow();
        // This ends all tasks wherever they are, as the crash of a separate process would.
        let crashing = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let first = {
            let _inside = crashing.enter();
            // Use separate connections, which end with the runtime.
            let pool = pool.options().clone().connect_lazy_with((*pool.connect_options()).clone());
            Once::with_settings(pool, leases(), Payments::at(&bank), settings())
        };
        crashing.spawn({
            let first = first.clone();
            async move { first.run(Key::new("7"), order("7", 100)).await }
        });
        bank.arrived.acquire().await.unwrap().forget();
        crashing.shutdown_background();
        // The call was sent, so the bank carries it out.
        bank.may_answer.add_permits(1);

        let second = Once::with_settings(pool.clone(), leases(), Payments::at(&bank), settings());
        let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
        while second.reconcile().await.unwrap() == 0 {
            assert!(tokio::time::Instant::now() < deadline, "{:?}", second.status().await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(written::<Db>(&pool).await, (1, 1));
        assert_eq!(second.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(bank.charged(), (1, 1));
    }

    async fn an_error_after_charging_is_resolved_at_once(pool) {
        let bank = Bank::new(Mood::ChargesAndFails);
        let once = Once::with_settings(pool.clone(), leases(), Payments::at(&bank), settings());
        assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(bank.charged(), (1, 1));
        assert_eq!(written::<Db>(&pool).await, (1, 1));
    }

    async fn what_nobody_knows_stays_visible_and_is_never_repeated(pool) {
        let bank = Bank::new(Mood::Speechless);
        let once = Once::with_settings(pool.clone(), leases(), Payments::at(&bank), settings());
        for _ in 0..3 {
            let unknown = once.run(Key::new("7"), order("7", 100)).await;
            assert!(matches!(unknown, Err(RunError::Unresolved { .. })), "{unknown:?}");
        }
        assert_eq!(bank.arrived.available_permits(), 1, "the bank was called again");
        let status = once.status().await.unwrap();
        assert_eq!((status.unfinished, status.unresolved), (1, 1));
        assert!(!status.unresolved_age.is_zero());
        // The bank recovers and reports that it never charged, so the step starts again.
        bank.turn(Mood::Charges);
        assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(bank.charged(), (1, 1));
        assert_eq!(once.status().await.unwrap().unresolved, 0);
    }

    async fn an_error_without_a_charge_begins_again(pool) {
        let bank = Bank::new(Mood::Fails);
        let once = Once::with_settings(pool.clone(), leases(), Payments::at(&bank), settings());
        let failed = once.run(Key::new("7"), order("7", 100)).await;
        assert!(matches!(failed, Err(RunError::Unresolved { .. })), "{failed:?}");
        bank.turn(Mood::Charges);
        assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!(bank.charged(), (1, 1));
    }

    async fn a_refusal_is_for_good(pool) {
        let bank = Bank::new(Mood::Refuses);
        let once = Once::with_settings(pool.clone(), leases(), Payments::at(&bank), settings());
        for _ in 0..2 {
            let refused = once.run(Key::new("7"), order("7", 100)).await;
            assert!(matches!(refused, Err(RunError::Refused { .. })), "{refused:?}");
            bank.turn(Mood::Charges);
        }
        // The customer missed the refusal, and changed the order.
        let other = once.run(Key::new("7"), order("7", 200)).await;
        assert!(matches!(other, Err(RunError::Refused { .. })), "{other:?}");
        assert_eq!(bank.charged(), (0, 0));
    }
}
