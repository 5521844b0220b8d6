//! An outside party gets no id that it may have forgotten.

use std::time::Duration;

use leasehold_once::admin::{Admin, RequestSearch, RequestState};
use leasehold_once::{Key, Leases, Once, OnceDb, RunError, Work};
use sqlx::Pool;

use crate::admin::patient;
use crate::databases::{on_both_databases, pass_hours, pass_minutes};
use crate::log::Log;
use crate::parcels::{DAY_MIN, Parcels, assert_too_old, record, send};
use crate::payments::{Bank, Mood, Payments, order, written};

const WEEK_MIN: u64 = 7 * DAY_MIN;

fn once<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W) -> Once<D, W> {
    Once::with_settings(pool.clone(), Leases::database(), work, patient())
}

on_both_databases! {
    async fn after_an_outage_of_two_days_a_person_settles_the_payment(pool) {
        let (bank, key) = (Bank::new(Mood::Speechless), Key::new("7"));
        let once = once(&pool, Payments::at(&bank));
        once.run(key.clone(), order("7", 100)).await.unwrap_err();
        pass_hours!(pool, 48);
        // It would deny the first call, and take the next one.
        bank.turn(Mood::Charges);
        assert_eq!(once.reconcile().await.unwrap(), 0);
        assert_too_old(&once.run(key.clone(), order("7", 100)).await, "23 h");
        assert_eq!((bank.arrived.available_permits(), once.status().await.unwrap().unresolved), (1, 1));
        once.settle(&key, "ch_7".to_owned()).await.unwrap();
        assert_eq!(once.run(key, order("7", 100)).await.unwrap(), "7 paid");
        assert_eq!((bank.arrived.available_permits(), written::<Db>(&pool).await), (1, (1, 1)));
    }

    async fn neither_a_call_nor_a_question_is_sent_after_23_hours(pool) {
        let parcels = Parcels::<DAY_MIN>::default();
        let once = parcels.once(&pool);
        for hours in [0, 22] {
            pass_hours!(pool, hours);
            for answer in ["silent", "busy", "later"] {
                let before = parcels.calls();
                send(&once, answer).await.unwrap_err();
                assert!(parcels.calls() > before, "{answer} after {hours} h");
            }
        }
        pass_hours!(pool, 1);
        let before = parcels.calls();
        assert_eq!(once.reconcile().await.unwrap(), 0);
        assert_too_old(&send(&once, "silent").await, "23 h");
        assert_too_old(&send(&once, "busy").await, "23 h");
        // A party that has accepted the call still reports its decision.
        assert!(matches!(send(&once, "later").await, Err(RunError::Pending { .. })));
        assert_eq!(once.status().await.unwrap().unresolved, 2);
        once.settle(&Key::new("later"), ()).await.unwrap();
        once.refuse(&Key::new("busy"), "given up").await.unwrap();
        assert_eq!((parcels.calls(), once.status().await.unwrap().unfinished), (before, 1));
    }

    async fn a_party_with_a_longer_memory_is_called_for_longer(pool) {
        let parcels = Parcels::<WEEK_MIN>::default();
        let once = parcels.once(&pool);
        send(&once, "silent").await.unwrap_err();
        send(&once, "silent within an hour").await.unwrap_err();
        let before = parcels.calls();
        pass_hours!(pool, 166);
        send(&once, "silent").await.unwrap_err();
        assert_too_old(&send(&once, "silent within an hour").await, "54 min");
        pass_hours!(pool, 1);
        assert_too_old(&send(&once, "silent").await, "6 days 23 h");
        assert_eq!(parcels.calls(), before + 1);
    }

    async fn a_pending_request_is_listed_and_counted_from_the_limit_on(pool) {
        let (once, admin) = (Parcels::<DAY_MIN>::default().once(&pool), Admin::new(pool.clone()));
        let figures = async || {
            once.reconcile().await.unwrap();
            let status = once.status().await.unwrap();
            (status.pending_too_old, status.unresolved, admin.requests(&RequestSearch::default()).await.unwrap().len())
        };
        send(&once, "later").await.unwrap_err();
        // The next question would be an hour later.
        pass_minutes!(pool, 23 * 60 - 10);
        assert_eq!(figures().await, (0, 0, 0));
        pass_minutes!(pool, 10);
        assert_eq!(figures().await, (1, 0, 1));
        assert!(once.status().await.unwrap().to_string().contains("leasehold_once_pending_too_old{work=\"parcels\"} 1\n"));
        let request = admin.request("parcels", &Key::new("later")).await.unwrap().unwrap().report;
        assert!(request.is_too_old && !request.is_unsent() && request.due_in > Duration::from_secs(600), "{request:?}");
        pass_hours!(pool, 48);
        assert_eq!(figures().await, (1, 0, 1));
        pass_hours!(pool, 1);
        assert_eq!(figures().await, (1, 1, 1));
        once.settle(&Key::new("later"), ()).await.unwrap();
        assert_eq!(figures().await, (0, 0, 0));
    }

    async fn an_old_request_that_was_never_sent_says_so_and_goes_on_with_a_longer_limit(pool) {
        let key = Key::new("sent");
        record::<Db>(&pool, [key.clone()]).await;
        pass_hours!(pool, 48);
        let short = Parcels::<DAY_MIN>::default().once(&pool);
        for _ in 0..2 {
            assert_too_old(&send(&short, "sent").await, "23 h");
        }
        let request = Admin::new(pool.clone()).request("parcels", &key).await.unwrap().unwrap();
        assert_eq!(request.report.state, RequestState::Pending);
        drop(short);
        send(&Parcels::<WEEK_MIN>::default().once(&pool), "sent").await.unwrap();
    }

    async fn an_effect_that_was_saved_is_written_at_any_age(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = once(&pool, Payments::at(&bank));
        sqlx::query("ALTER TABLE ledger RENAME TO hidden").execute(&pool).await.unwrap();
        once.run(Key::new("7"), order("7", 100)).await.unwrap_err();
        pass_hours!(pool, 48);
        sqlx::query("ALTER TABLE hidden RENAME TO ledger").execute(&pool).await.unwrap();
        assert_eq!(once.reconcile().await.unwrap(), 1);
        assert_eq!((bank.charged(), written::<Db>(&pool).await), ((1, 1), (1, 1)));
    }
}

#[tokio::test]
async fn a_pending_request_is_logged_once_when_the_asking_stops() {
    let (log, _capturing) = Log::capture();
    let (_kept, pool) = crate::databases::sqlite().await;
    let once = Parcels::<DAY_MIN>::default().once(&pool);
    for (hours, lines) in [(0, 0), (22, 0), (1, 1), (1, 1)] {
        pass_hours!(pool, hours);
        assert!(matches!(send(&once, "later").await, Err(RunError::Pending { .. })));
        let logged =
            log.lines().into_iter().filter(|line| line.contains("no longer asked") && line.contains("later"));
        assert_eq!(logged.count(), lines);
    }
}

#[tokio::test]
async fn the_margin_of_a_short_memory_is_a_tenth() {
    let (_kept, pool) = crate::databases::sqlite().await;
    let parcels = Parcels::<300>::default();
    let once = parcels.once(&pool);
    send(&once, "silent").await.unwrap_err();
    let before = parcels.calls();
    pass_minutes!(pool, 265);
    send(&once, "silent").await.unwrap_err();
    pass_minutes!(pool, 5);
    assert_too_old(&send(&once, "silent").await, "4 h 30 min");
    assert_eq!(parcels.calls(), before + 1);
}

#[tokio::test]
async fn a_pending_request_is_counted_if_the_work_itself_stops_asking() {
    let (_kept, pool) = crate::databases::sqlite().await;
    let once = Parcels::<DAY_MIN>::default().once(&pool);
    send(&once, "later within an hour").await.unwrap_err();
    pass_hours!(pool, 1);
    once.reconcile().await.unwrap();
    let status = once.status().await.unwrap();
    assert_eq!((status.pending_too_old, status.unresolved), (1, 0));
}

#[tokio::test]
async fn a_pending_request_whose_reported_effect_cannot_be_read_is_unresolved() {
    let (_kept, pool) = crate::databases::sqlite().await;
    let once = Parcels::<DAY_MIN>::default().once(&pool);
    send(&once, "later").await.unwrap_err();
    Admin::new(pool.clone()).settle("parcels", &Key::new("later"), "7", false).await.unwrap();
    once.reconcile().await.unwrap();
    assert_eq!(once.status().await.unwrap().unresolved, 1);
}
