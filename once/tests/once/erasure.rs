//! An erased scope leaves only hashes, and its keys never run again.

use std::time::Duration;

use futures::future::join_all;
use leasehold::memory::MemoryEndpoints;
use leasehold_once::admin::Admin;
use leasehold_once::{Key, Leases, Once, OnceDb, RunError, StepId, Tx, Work};
use sqlx::Pool;

use crate::admin::patient;
use crate::databases::{on_both_databases, pass_hours, until_a_lock_is_awaited};
use crate::parcels::{DAY_MIN, Parcels};
use crate::payments::{Bank, Mood, Payments, order, written};
use crate::remembered_keys::assert_expired;
use crate::repetitions::Ledger;

const ALICE: &str = "alice@shop.example";

/// All text of all records.
const TEXTS: &str =
    "SELECT scope || ' ' || key || ' ' || signature || ' ' || lease || ' ' || request || COALESCE(effect, '')
    || COALESCE(answer, '') || COALESCE(problem, '') || COALESCE(refusal, '') FROM leasehold_once";

fn once<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W) -> Once<D, W> {
    Once::with_settings(pool.clone(), Leases::database(), work, patient())
}

fn alices(id: &str) -> Key {
    Key::scoped(ALICE, id)
}

on_both_databases! {
    async fn a_redelivery_after_an_erasure_charges_nothing_and_stores_nothing(pool) {
        const IDS: [&str; 3] = ["order-remembered", "order-expired", "order-\"kept\" ü"];
        let (bank, admin) = (Bank::new(Mood::Charges), Admin::new(pool.clone()));
        let with_rows = once(&pool, Payments::at(&bank));
        let locks = leasehold::Client::builder().memory(&MemoryEndpoints::new(3).unwrap()).connect().await.unwrap();
        let with_redis = Once::with_settings(pool.clone(), locks, Payments::at(&bank), patient());
        let pay = async |id| with_rows.run(alices(id), order(id, 100)).await;
        pay(IDS[0]).await.unwrap();
        admin.keep("payments", Duration::ZERO).await.unwrap();
        pay(IDS[1]).await.unwrap();
        pass_hours!(pool, 8 * 24);
        pay(IDS[2]).await.unwrap();
        bank.turn(Mood::Refuses);
        pay("order-declined").await.unwrap_err();
        bank.turn(Mood::Charges);
        let mut secrets: Vec<String> = sqlx::query_scalar("SELECT signature FROM leasehold_once").fetch_all(&pool).await.unwrap();
        secrets.extend(IDS.map(|id| StepId::of("payments", &alices(id)).to_string()));
        secrets.extend(["alice", "order", "ch_", "account"].map(str::to_owned));

        for removed in [4, 0] {
            assert_eq!(admin.remove_scope(ALICE).await.unwrap().removed, removed);
        }
        for once in [&with_rows, &with_redis] {
            for id in IDS {
                assert_expired(&once.run(alices(id), order(id, 100)).await);
                let other = once.run(alices(id), order(id, 200)).await;
                assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
                once.settle(&alices(id), "ch_again".to_owned()).await.unwrap();
                assert!(admin.request("payments", &alices(id)).await.unwrap().is_none());
            }
            let declined = once.run(alices("order-declined"), order("order-declined", 100)).await;
            assert!(matches!(declined, Err(RunError::Refused { .. })), "{declined:?}");
            once.settle(&alices("order-declined"), "ch_late".to_owned()).await.unwrap_err();
        }
        let counts = with_rows.status().await.unwrap().counts;
        assert_eq!((counts.unverified_effects, counts.late_effects, bank.charged()), (3, 1, (3, 3)));
        let texts: Vec<String> = sqlx::query_scalar(TEXTS).fetch_all(&pool).await.unwrap();
        assert_eq!(texts.len(), 4);
        assert!(!secrets.iter().any(|secret| texts.concat().contains(secret)), "{texts:?}");
        pay("order-new").await.unwrap();
    }

    async fn no_kind_of_work_runs_an_erased_key(pool) {
        let (parcels, key) = (Parcels::<DAY_MIN>::default(), alices("7"));
        let (in_steps, in_database) = (parcels.once(&pool), once(&pool, Ledger));
        in_steps.run(key.clone(), "sent".to_owned()).await.unwrap();
        in_database.run(key.clone(), order("7", 100)).await.unwrap();
        let before = written::<Db>(&pool).await;
        assert_eq!(Admin::new(pool.clone()).remove_scope(ALICE).await.unwrap().removed, 2);
        assert_expired(&in_steps.run(key.clone(), "sent".to_owned()).await);
        assert_expired(&in_database.run(key.clone(), order("7", 100)).await);
        let mut tx = pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<Ledger>(&key, &order("7", 100)).await.unwrap();
        let other = Tx::<Db>::new(&mut tx).request::<Ledger>(&key, &order("7", 200)).await;
        assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
        tx.commit().await.unwrap();
        assert_eq!(in_database.status().await.unwrap().unfinished, 0);
        assert_eq!((parcels.reservations(), parcels.calls(), written::<Db>(&pool).await), (1, 1, before));
    }

    async fn a_hash_goes_with_its_key_or_after_the_limit(pool) {
        let admin = Admin::new(pool.clone());
        let once = once(&pool, Payments::at(&Bank::new(Mood::Charges)));
        let pay = async |id| once.run(alices(id), order(id, 100)).await;
        for id in ["removed", "forgotten"] {
            pay(id).await.unwrap();
        }
        admin.remove_scope(ALICE).await.unwrap();
        assert!(admin.remove("payments", &alices("removed")).await.unwrap());
        pay("removed").await.unwrap();
        pass_hours!(pool, 48);
        admin.keep("payments", Duration::from_secs(72 * 3_600)).await.unwrap();
        for (hours, forgotten) in [(49, 0), (47, 1)] {
            assert_expired(&pay("forgotten").await);
            assert_eq!(admin.forget("payments", Duration::from_secs(hours * 3_600)).await.unwrap(), forgotten);
        }
        pay("forgotten").await.unwrap();
    }

    async fn keys_that_the_previous_release_has_run_again_are_erased_again(pool) {
        // More than one batch, and as 0.2.0 writes them.
        let run = "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < $2)
            INSERT INTO leasehold_once
                (work, scope, key, signature, state, lease, token, leased_until_ms, request, created_at_ms, due_at_ms, expires_at_ms, problem)
            SELECT 'payments', $1, 'o' || n, '', 'FAILED', 'id:' || n, 1, 0, '{}', 0, 0, 9000000000000, 'declined' FROM numbers";
        let (once, admin) = (once(&pool, Payments::at(&Bank::new(Mood::Charges))), Admin::new(pool.clone()));
        let reason = async || once.run(alices("o3"), order("7", 100)).await.unwrap_err().to_string();
        for count in [600_i64, 3] {
            sqlx::query(run).bind(ALICE).bind(count).execute(&pool).await.unwrap();
            assert!(reason().await.contains("declined"));
            let removed = admin.remove_scope(ALICE).await.unwrap();
            assert_eq!((removed.removed, removed.unfinished), (u64::try_from(count).unwrap(), 0));
            assert!(reason().await.contains("the reason has expired"));
        }
    }

    // A conflict in the index of hashes must be no error.
    async fn callers_who_race_for_new_keys_all_get_an_answer(pool) {
        let once = once(&pool, Ledger);
        for id in (0..15).map(|number| number.to_string()) {
            for outcome in join_all((0..6).map(|_| once.run(alices(&id), order(&id, 100)))).await {
                outcome.unwrap();
            }
        }
        assert_eq!(written::<Db>(&pool).await.0, 15);
    }
}

/// The repetition has found no hash when it tries to record the key, so only the index can stop it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_repetition_at_the_moment_of_the_erasure_runs_nothing() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let (bank, admin) = (Bank::new(Mood::Charges), Admin::new(pool.clone()));
    let (payments, ledger) = (once(&pool, Payments::at(&bank)), once(&pool, Ledger));
    let hold = "CREATE FUNCTION hold() RETURNS TRIGGER LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END $$;
        CREATE TRIGGER hold AFTER UPDATE OF scope ON leasehold_once FOR EACH ROW EXECUTE FUNCTION hold()";
    sqlx::raw_sql(hold).execute(&pool).await.unwrap();
    for is_outside in [true, false] {
        let run = async || match is_outside {
            true => payments.run(alices("7"), order("7", 100)).await.map(drop),
            false => ledger.run(alices("7"), order("7", 100)).await.map(drop),
        };
        run().await.unwrap();
        // As 0.2.0 has written it.
        sqlx::query("UPDATE leasehold_once SET lease = 'id:7' WHERE scope = $1")
            .bind(ALICE)
            .execute(&pool)
            .await
            .unwrap();
        let mut holder = pool.begin().await.unwrap();
        sqlx::query("SELECT pg_advisory_xact_lock(7)").execute(&mut *holder).await.unwrap();
        let repeat = async {
            until_a_lock_is_awaited(&pool).await;
            run().await
        };
        let release = async {
            crate::databases::until_count!(
                pool,
                "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()",
                2
            );
            holder.commit().await.unwrap();
        };
        let (removed, repeated, ()) = tokio::join!(admin.remove_scope(ALICE), repeat, release);
        assert_eq!(removed.unwrap().removed, 1);
        assert_expired(&repeated);
    }
    assert_eq!((bank.charged(), written(&pool).await.0), ((1, 1), 2));
}

#[tokio::test]
async fn a_key_that_looks_like_a_hash_is_a_key_of_its_own() {
    let (_kept, pool) = crate::databases::sqlite().await;
    let (bank, admin) = (Bank::new(Mood::Charges), Admin::new(pool.clone()));
    let once = once(&pool, Payments::at(&bank));
    once.run(alices("7"), order("7", 100)).await.unwrap();
    admin.remove_scope(ALICE).await.unwrap();
    let (scope, hash): (String, String) =
        sqlx::query_as("SELECT scope, key FROM leasehold_once").fetch_one(&pool).await.unwrap();
    for key in [
        Key::new(&hash),
        alices(&hash),
        Key::scoped(&scope, &hash),
        Key::of_record(scope.clone(), hash.clone()),
    ] {
        assert_eq!(once.run(key.clone(), order("7", 100)).await.unwrap(), "7 paid", "{key}");
    }
    assert_eq!(admin.remove_scope(&scope).await.unwrap().removed, 1);
    assert_expired(&once.run(alices("7"), order("7", 100)).await);
}
