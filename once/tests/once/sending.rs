//! A person sends requests that became too old before any call had acted, and no others.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold_once::admin::{Admin, RequestState, Sending};
use leasehold_once::{InSteps, Key, Once, RunError};

use crate::admin::patient;
use crate::databases::{on_both_databases, pass_hours, until_a_lock_is_awaited};
use crate::parcels::{DAY_MIN, Parcels, assert_too_old, record, send};

on_both_databases! {
    async fn a_parcel_whose_worker_was_off_is_sent_once(pool) {
        let (parcels, admin, key) = (Parcels::<DAY_MIN>::default(), Admin::new(pool.clone()), Key::new("sent"));
        record::<Db>(&pool, [key.clone()]).await;
        pass_hours!(pool, 28);
        assert_eq!(admin.send_now("parcels", &key).await.unwrap(), Sending::NotTooOld, "no instance has seen it");
        let locks = leasehold::Client::builder().memory(&MemoryEndpoints::new(3).unwrap()).connect().await.unwrap();
        let once = Once::with_settings(pool.clone(), locks, InSteps(parcels.clone()), patient());
        assert_eq!((once.reconcile().await.unwrap(), parcels.calls()), (0, 0));
        for expected in [Sending::Scheduled, Sending::NotTooOld] {
            assert_eq!(admin.send_now("parcels", &key).await.unwrap(), expected);
        }
        // The lease of the first check is released in the background.
        let sent = async {
            while let Err(RunError::InProgress { retry_after, .. }) = send(&once, "sent").await {
                tokio::time::sleep(retry_after).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), sent).await.unwrap();
        assert_eq!(admin.send_now("parcels", &key).await.unwrap(), Sending::Finished(RequestState::Completed));
        assert_eq!((parcels.reservations(), parcels.calls()), (1, 1));
        assert_eq!(admin.send_now("mails", &key).await.unwrap(), Sending::Missing);
    }

    async fn only_requests_whose_calls_all_did_nothing_are_sent(pool) {
        const IN_DOUBT: [&str; 3] = ["silent", "silent, then busy", "later"];
        let (parcels, admin) = (Parcels::<DAY_MIN>::default(), Admin::new(pool.clone()));
        let once = parcels.once(&pool);
        for hours in [1, 27] {
            for answer in IN_DOUBT.into_iter().chain(["busy"]) {
                send(&once, answer).await.unwrap_err();
            }
            assert_eq!(admin.send_all_now("parcels").await.unwrap(), 0, "none is too old");
            pass_hours!(pool, hours);
        }
        record::<Db>(&pool, ["never called", "refused", "settled"].map(Key::new)).await;
        pass_hours!(pool, 28);
        once.reconcile().await.unwrap();
        // Callers do not hear that a call is repeated.
        assert_too_old(&send(&once, "busy").await, "23 h");
        admin.refuse("parcels", &Key::new("refused"), "cancelled").await.unwrap();
        admin.settle("parcels", &Key::new("settled"), "null", false).await.unwrap();
        parcels.repair();
        let before = parcels.calls();
        for answer in IN_DOUBT {
            assert_eq!(admin.send_now("parcels", &Key::new(answer)).await.unwrap(), Sending::MayHaveActed, "{answer}");
        }
        assert_eq!(admin.send_now("parcels", &Key::new("refused")).await.unwrap(), Sending::NotTooOld);
        let unsent = admin.unsent("parcels").await.unwrap();
        assert_eq!(Vec::from_iter(unsent.iter().map(|request| request.key.id())), ["busy", "never called"]);
        for (work, scheduled) in [("mails", 0), ("parcels", 2), ("parcels", 0)] {
            assert_eq!(admin.send_all_now(work).await.unwrap(), scheduled);
        }
        once.reconcile().await.unwrap();
        assert_eq!((parcels.calls() - before, once.status().await.unwrap().unfinished), (2, 3));
    }

    async fn all_requests_that_the_previous_release_has_left_are_found(pool) {
        // More than one page.
        let parked = "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1100)
            INSERT INTO leasehold_once
                (work, scope, key, signature, state, lease, token, leased_until_ms, request, created_at_ms, due_at_ms, unknown_count, problem)
            SELECT 'parcels', '', 'p' || n, '', CASE WHEN n % 100 = 0 THEN 'PENDING' ELSE 'PROCESSING' END, 'id:' || n, 1, 0, '{}', n, 0, 9,
                'the request is older than the 23 h for which the outside party knows ids; find out there what became of it, and settle or refuse it'
            FROM numbers";
        sqlx::query(parked).execute(&pool).await.unwrap();
        assert_eq!(Admin::new(pool.clone()).send_all_now("parcels").await.unwrap(), 11);
    }
}

/// A crash at that moment would leave the request in doubt, and nobody could send it.
#[tokio::test]
async fn a_check_of_an_unsent_request_announces_no_call() {
    let (_kept, pool) = crate::databases::sqlite().await;
    let once = Parcels::<DAY_MIN>::default().once(&pool);
    send(&once, "busy").await.unwrap_err();
    pass_hours!(pool, 28);
    let guard = "CREATE TRIGGER guard BEFORE UPDATE ON leasehold_once WHEN NEW.state = 'PROCESSING'
        BEGIN SELECT RAISE(ABORT, 'a call was announced'); END";
    sqlx::query(guard).execute(&pool).await.unwrap();
    assert_too_old(&send(&once, "busy").await, "23 h");
}

/// An instance with a longer limit is about to call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_request_whose_call_begins_at_the_same_moment_keeps_its_age() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    record(&pool, [Key::new("sent")]).await;
    pass_hours!(pool, 28);
    Parcels::<DAY_MIN>::default().once(&pool).reconcile().await.unwrap();
    let mut begin = pool.begin().await.unwrap();
    sqlx::query("UPDATE leasehold_once SET state = 'PROCESSING'").execute(&mut *begin).await.unwrap();
    let admin = Admin::new(pool.clone());
    let sending = tokio::spawn(async move { admin.send_now("parcels", &Key::new("sent")).await });
    until_a_lock_is_awaited(&pool).await;
    begin.commit().await.unwrap();
    assert_eq!(sending.await.unwrap().unwrap(), Sending::MayHaveActed);
}

#[tokio::test]
async fn a_request_that_falls_into_doubt_after_it_was_sent_is_not_sent_again() {
    let (_kept, pool) = crate::databases::sqlite().await;
    let (once, admin) = (Parcels::<DAY_MIN>::default().once(&pool), Admin::new(pool.clone()));
    record(&pool, [Key::new("silent")]).await;
    sqlx::query(r#"UPDATE leasehold_once SET request = '"silent"'"#).execute(&pool).await.unwrap();
    for expected in [Sending::Scheduled, Sending::MayHaveActed] {
        pass_hours!(pool, 28);
        once.reconcile().await.unwrap();
        assert_eq!(admin.send_now("parcels", &Key::new("silent")).await.unwrap(), expected);
        once.reconcile().await.unwrap();
    }
}
