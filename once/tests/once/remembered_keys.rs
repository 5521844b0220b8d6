//! A key that took effect or was refused never runs again, although its request and its answer expire.

use std::sync::Arc;
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold_once::admin::Admin;
use leasehold_once::{Key, Leases, Once, OnceDb, RunError, Settings, Tx, Work};
use sqlx::Pool;

use crate::admin::patient;
use crate::databases::{on_both_databases, pass_hours, until_a_lock_is_awaited, until_count};
use crate::log::Log;
use crate::parcels::{DAY_MIN, Parcels, record, send};
use crate::payments::{Bank, Mood, Payments, order, written};
use crate::repetitions::Ledger;

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// The records that still have their content.
const WHOLE: &str = "SELECT COUNT(*) FROM leasehold_once WHERE request <> ''";

/// How an instance of 0.1.10 removes expired records. It knows nothing of remembered keys.
const REMOVE_EXPIRED: &str = "DELETE FROM leasehold_once WHERE expires_at_ms <= $1";

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// An instance that removes expired records at once.
fn eager<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W, remember: Option<Duration>) -> Once<D, W> {
    let mut settings = Settings::default();
    settings.reconcile_every = Duration::from_millis(20);
    settings.remember = remember;
    Once::with_settings(pool.clone(), Leases::database(), work, settings)
}

/// An instance that removes nothing.
fn idle<D: OnceDb>(pool: &Pool<D>, bank: &Arc<Bank>) -> Once<D, Payments>
where
    Payments: Work<D>,
{
    Once::with_settings(pool.clone(), Leases::database(), Payments::at(bank), patient())
}

#[track_caller]
pub(crate) fn assert_expired<A: std::fmt::Debug>(outcome: &Result<A, RunError>) {
    assert!(matches!(outcome, Err(RunError::AnswerExpired { .. })), "{outcome:?}");
}

on_both_databases! {
    async fn a_redelivery_after_a_week_or_a_decade_charges_nothing(pool) {
        let (bank, key) = (Bank::new(Mood::Charges), Key::scoped("alice", "7"));
        let once = eager(&pool, Payments::at(&bank), None);
        once.run(key.clone(), order("7", 100)).await.unwrap();
        let endpoints = MemoryEndpoints::new(3).unwrap();
        let locks = leasehold::Client::builder().memory(&endpoints).connect().await.unwrap();
        let with_redis = Once::new(pool.clone(), locks, Payments::at(&bank));
        for days in [8, 3_650] {
            pass_hours!(pool, days * 24);
            until_count!(pool, WHOLE, 0);
            for once in [&once, &with_redis] {
                assert_expired(&once.run(key.clone(), order("7", 100)).await);
                let other = once.run(key.clone(), order("7", 200)).await;
                assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
            }
        }
        assert_eq!((bank.charged(), written::<Db>(&pool).await), ((1, 1), (1, 1)));
        let status = once.status().await.unwrap();
        assert_eq!((status.counts.replayed, status.unfinished), (2, 0));
    }

    async fn nothing_of_the_content_stays(pool) {
        let (once, key) = (eager(&pool, Payments::at(&Bank::new(Mood::Charges)), None), Key::scoped("alice", "7"));
        once.run(key.clone(), order("7", 100)).await.unwrap();
        once.settle(&key, "a second charge".to_owned()).await.unwrap();
        pass_hours!(pool, 8 * 24);
        until_count!(pool, WHOLE, 0);
        let texts = "SELECT work || ' ' || scope || ' ' || key || ' ' || length(signature) || ' ' || state || ' ' || effect || lease || request
            || COALESCE(answer, '') || COALESCE(problem, '') || COALESCE(step, '') || COALESCE(refusal, '') FROM leasehold_once";
        let texts: Vec<String> = sqlx::query_scalar(texts).fetch_all(&pool).await.unwrap();
        assert_eq!(texts, ["payments alice 7 64 COMPLETED null"]);
        let shown = Admin::new(pool.clone()).request("payments", &key).await.unwrap().unwrap();
        assert_eq!((shown.is_remembered, shown.effect, shown.expires_in), (true, None, None));
    }

    async fn work_inside_the_database_is_remembered_too(pool) {
        let once = eager(&pool, Ledger, None);
        once.run(Key::new("7"), order("7", 100)).await.unwrap();
        let before = written::<Db>(&pool).await;
        pass_hours!(pool, 8 * 24);
        until_count!(pool, WHOLE, 0);
        assert_expired(&once.run(Key::new("7"), order("7", 100)).await);
        assert_eq!(written::<Db>(&pool).await, before);
    }

    async fn a_refused_key_stays_refused(pool) {
        let bank = Bank::new(Mood::Refuses);
        let once = eager(&pool, Payments::at(&bank), None);
        for id in ["declined", "paid late"] {
            once.run(Key::new(id), order(id, 100)).await.unwrap_err();
        }
        once.settle(&Key::new("paid late"), "ch_1".to_owned()).await.unwrap_err();
        pass_hours!(pool, 8 * 24);
        until_count!(pool, WHOLE, 0);
        bank.turn(Mood::Charges);
        let late = once.run(Key::new("paid late"), order("paid late", 100)).await;
        assert!(matches!(&late, Err(RunError::Refused { reason, .. }) if reason.contains("nothing was run again")), "{late:?}");
        let other = once.run(Key::new("paid late"), order("paid late", 200)).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
        for cents in [100, 200] {
            let again = once.run(Key::new("declined"), order("declined", cents)).await;
            assert!(matches!(&again, Err(RunError::Refused { reason, .. }) if reason.contains("nothing was run again")), "{again:?}");
        }
        once.refuse(&Key::new("declined"), "declined").await.unwrap();
        assert_eq!(bank.charged(), (0, 0));
    }

    async fn a_refusal_is_remembered_before_and_after_a_reservation_but_not_inside_the_database(pool) {
        let (parcels, admin) = (Parcels::<DAY_MIN>::default(), Admin::new(pool.clone()));
        let (in_steps, in_database) = (parcels.once(&pool), eager(&pool, Ledger, None));
        send(&in_steps, "busy").await.unwrap_err();
        record::<Db>(&pool, [Key::new("sent")]).await;
        for key in ["busy", "sent"] {
            in_steps.refuse(&Key::new(key), "cancelled").await.unwrap();
        }
        let refused = in_database.run(Key::new("7"), order("7", 0)).await;
        assert!(matches!(refused, Err(RunError::Refused { .. })), "{refused:?}");
        for (work, expected) in [("parcels", (2, 2)), ("ledger", (1, 0))] {
            let kept = admin.keep(work, Duration::ZERO).await.unwrap();
            assert_eq!((kept.removed, kept.remembered), expected);
        }
        for key in ["busy", "sent"] {
            assert!(matches!(send(&in_steps, key).await, Err(RunError::Refused { .. })), "{key}");
        }
        in_database.run(Key::new("7"), order("7", 100)).await.unwrap();
    }

    async fn a_charge_for_a_remembered_key_is_counted_and_is_late_only_after_a_refusal(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = idle(&pool, &bank);
        once.run(Key::new("paid"), order("paid", 100)).await.unwrap();
        bank.turn(Mood::Refuses);
        for id in ["declined", "paid late"] {
            once.run(Key::new(id), order(id, 100)).await.unwrap_err();
        }
        once.settle(&Key::new("paid late"), "ch_0".to_owned()).await.unwrap_err();
        Admin::new(pool.clone()).keep("payments", Duration::ZERO).await.unwrap();
        for (id, charge, expected) in [
            ("paid", "ch_1", (1, 1)),
            ("paid", "ch_2", (2, 1)),
            ("declined", "ch_3", (2, 2)),
            ("declined", "ch_4", (2, 3)),
            ("paid late", "ch_5", (2, 4)),
        ] {
            for _webhook in 0..2 {
                match once.settle(&Key::new(id), charge.to_owned()).await {
                    Ok(()) => assert_eq!(id, "paid"),
                    Err(error) => assert!(id != "paid" && matches!(error, RunError::Refused { .. }), "{error}"),
                }
            }
            let counts = once.status().await.unwrap().counts;
            assert_eq!((counts.unverified_effects, counts.late_effects), expected, "{charge}");
        }
        let stored = "SELECT COUNT(*) FROM leasehold_once WHERE effect <> 'null' OR problem LIKE '%ch!_%' ESCAPE '!'";
        assert_eq!(sqlx::query_scalar::<_, i64>(stored).fetch_one(&pool).await.unwrap(), 0);
    }

    async fn webhooks_and_follow_up_requests_change_nothing(pool) {
        let (bank, key) = (Bank::new(Mood::Charges), Key::new("7"));
        let once = eager(&pool, Payments::at(&bank), None);
        once.run(key.clone(), order("7", 100)).await.unwrap();
        pass_hours!(pool, 8 * 24);
        until_count!(pool, WHOLE, 0);
        once.settle(&key, "ch_7".to_owned()).await.unwrap();
        assert!(matches!(once.refuse(&key, "too late").await, Err(RunError::TookEffect { .. })));
        let mut tx = pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<Payments>(&key, &order("7", 100)).await.unwrap();
        let other = Tx::<Db>::new(&mut tx).request::<Payments>(&key, &order("7", 200)).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
        tx.commit().await.unwrap();
        let status = once.status().await.unwrap();
        assert_eq!((status.unfinished, status.counts.late_effects, bank.charged()), (0, 0, (1, 1)));
    }

    async fn a_limit_counts_from_the_end_of_a_request_and_applies_to_all_keys(pool) {
        let bank = Bank::new(Mood::Speechless);
        let forever = eager(&pool, Payments::at(&bank), None);
        forever.run(Key::new("slow"), order("slow", 100)).await.unwrap_err();
        forever.run(Key::new("old"), order("old", 100)).await.unwrap_err();
        forever.settle(&Key::new("old"), "ch_old".to_owned()).await.unwrap();
        until_count!(pool, "SELECT COUNT(*) FROM ledger", 1);
        pass_hours!(pool, 40 * 24);
        forever.settle(&Key::new("slow"), "ch_slow".to_owned()).await.unwrap();
        until_count!(pool, "SELECT COUNT(*) FROM ledger", 2);
        pass_hours!(pool, 8 * 24);
        until_count!(pool, WHOLE, 0);

        let limited = eager(&pool, Payments::at(&bank), Some(30 * DAY));
        until_count!(pool, "SELECT COUNT(*) FROM leasehold_once", 1);
        bank.turn(Mood::Charges);
        assert_expired(&limited.run(Key::new("slow"), order("slow", 100)).await);
        assert_eq!(limited.run(Key::new("old"), order("old", 100)).await.unwrap(), "old paid");
    }

    async fn a_limit_removes_no_answer_that_is_still_kept(pool) {
        let once = idle(&pool, &Bank::new(Mood::Charges));
        once.run(Key::new("7"), order("7", 100)).await.unwrap();
        pass_hours!(pool, 24);
        assert_eq!(Admin::new(pool.clone()).forget("payments", Duration::ZERO).await.unwrap(), 0);
        assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
    }

    async fn a_shorter_time_to_keep_requests_keeps_their_keys(pool) {
        let bank = Bank::new(Mood::Charges);
        let (once, admin) = (idle(&pool, &bank), Admin::new(pool.clone()));
        once.run(Key::new("paid"), order("paid", 100)).await.unwrap();
        bank.turn(Mood::Refuses);
        once.run(Key::new("declined"), order("declined", 100)).await.unwrap_err();
        for (keep, expected) in [(Duration::ZERO, (0, 2, 2)), (Duration::ZERO, (0, 0, 0)), (DAY, (0, 0, 0))] {
            let kept = admin.keep("payments", keep).await.unwrap();
            assert_eq!((kept.kept, kept.removed, kept.remembered), expected);
            assert_expired(&once.run(Key::new("paid"), order("paid", 100)).await);
        }
        assert!(admin.request("payments", &Key::new("declined")).await.unwrap().unwrap().is_remembered);
    }

    async fn removing_a_request_leaves_no_key(pool) {
        let bank = Bank::new(Mood::Charges);
        let (once, admin) = (idle(&pool, &bank), Admin::new(pool.clone()));
        let pay = async |id: &str| {
            bank.turn(Mood::Charges);
            once.run(Key::scoped("paid", id), order(id, 100)).await.unwrap();
            bank.turn(Mood::Refuses);
            once.run(Key::scoped("declined", id), order(id, 100)).await.unwrap_err();
        };
        pay("remembered").await;
        admin.keep("payments", Duration::ZERO).await.unwrap();
        pay("expired").await;
        pass_hours!(pool, 8 * 24);
        pay("kept").await;
        for id in ["remembered", "expired", "kept"] {
            for scope in ["paid", "declined"] {
                assert!(admin.remove("payments", &Key::scoped(scope, id)).await.unwrap(), "{scope} {id}");
            }
        }
        let left: Vec<String> = sqlx::query_scalar("SELECT key FROM leasehold_once").fetch_all(&pool).await.unwrap();
        assert_eq!(left, [""; 0]);
    }

    async fn an_instance_of_the_previous_release_forgets_no_paid_key(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = idle(&pool, &bank);
        once.run(Key::new("7"), order("7", 100)).await.unwrap();
        // Its command `keep` lets every finished record expire again.
        for _ in 0..2 {
            sqlx::query("UPDATE leasehold_once SET expires_at_ms = $1").bind(now_ms() - 1_000).execute(&pool).await.unwrap();
            let remove = || sqlx::query(REMOVE_EXPIRED).bind(now_ms()).execute(&pool);
            assert_eq!((remove().await.unwrap().rows_affected(), remove().await.unwrap().rows_affected()), (1, 0));
            assert_expired(&once.run(Key::new("7"), order("7", 100)).await);
        }
        assert_eq!(bank.charged(), (1, 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_repetition_at_the_moment_of_the_removal_charges_nothing() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let bank = Bank::new(Mood::Charges);
    let once = idle(&pool, &bank);
    once.run(Key::new("7"), order("7", 100)).await.unwrap();
    pass_hours!(pool, 8 * 24);
    let mut removal = pool.begin().await.unwrap();
    sqlx::query(REMOVE_EXPIRED).bind(now_ms()).execute(&mut *removal).await.unwrap();
    let repetition = tokio::spawn(async move { once.run(Key::new("7"), order("7", 100)).await });
    until_a_lock_is_awaited(&pool).await;
    removal.commit().await.unwrap();
    assert_expired(&repetition.await.unwrap());
    assert_eq!(bank.charged(), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_key_stays_in_the_schema_of_its_tenant() {
    let Some((_kept, public)) = crate::databases::postgres().await else { return };
    sqlx::raw_sql(r#"CREATE SCHEMA "Tenant A""#).execute(&public).await.unwrap();
    let mut connection = public.acquire().await.unwrap().detach();
    let create = format!(r#"SET search_path = "Tenant A"; {}"#, sqlx::Postgres::SCHEMA);
    sqlx::raw_sql(sqlx::AssertSqlSafe(create)).execute(&mut connection).await.unwrap();
    let expire = r#"INSERT INTO "Tenant A".leasehold_once
            (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms, expires_at_ms)
        VALUES ('payments', '', '7', '', '', '{}', 'COMPLETED', 1, 0, 0, 0, 1), ('payments', '', '8', '', '', '{}', 'FAILED', 1, 0, 0, 0, 1);
        DELETE FROM "Tenant A".leasehold_once"#;
    sqlx::raw_sql(expire).execute(&public).await.unwrap();
    let counts =
        r#"SELECT (SELECT COUNT(*) FROM "Tenant A".leasehold_once), (SELECT COUNT(*) FROM leasehold_once)"#;
    assert_eq!(sqlx::query_as::<_, (i64, i64)>(counts).fetch_one(&public).await.unwrap(), (2, 0));
}

#[tokio::test]
async fn the_log_says_that_a_charge_for_a_remembered_key_may_be_the_first_one() {
    let (log, _capturing) = Log::capture();
    let (_kept, pool) = crate::databases::sqlite().await;
    let once = idle(&pool, &Bank::new(Mood::Charges));
    once.run(Key::new("A7"), order("A7", 100)).await.unwrap();
    Admin::new(pool.clone()).keep("payments", Duration::ZERO).await.unwrap();
    once.settle(&Key::new("A7"), "ch_2".to_owned()).await.unwrap();
    let line = log.wait_for("may be the first one again").await;
    assert!(line.contains("A7") && line.contains("ch_2"), "{line}");
}
