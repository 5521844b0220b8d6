//! Values that JSON or the database changes or rejects, and sets, whose order varies.

use std::collections::{BTreeMap, HashSet};
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use leasehold_once::{
    DatabaseWork, Key, Leases, Once, OnceDb, Outcome, Resolved, RunError, StepId, Stored, Tx, Work,
};
use serde::{Deserialize, Serialize};

use crate::admin::patient;
use crate::broker::{Answer, Broker, spawn};
use crate::databases::on_both_databases;

/// A bank that does not deduplicate, and work with any types of effect and answer.
struct Exchange<E, A> {
    charges: Arc<AtomicU32>,
    effect: fn() -> E,
    answer: fn() -> A,
    key: &'static str,
}

macro_rules! exchange {
    ($database:ty) => {
        impl<E: Stored, A: Stored> Work<$database> for Exchange<E, A> {
            const NAME: &'static str = "exchange";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = f64;
            type Effect = E;
            type Answer = A;

            async fn act(&self, _: &StepId, _: &f64) -> Outcome<E> {
                self.charges.fetch_add(1, Ordering::Relaxed);
                Ok((self.effect)())
            }

            async fn resolve(&self, _: &StepId, _: &f64) -> Outcome<Resolved<E>> {
                Ok(if self.charges.load(Ordering::Relaxed) > 0 {
                    Resolved::Done((self.effect)())
                } else {
                    Resolved::NotDone
                })
            }

            async fn commit(&self, tx: &mut Tx<'_, $database>, _: &f64, _: &E) -> Outcome<A> {
                tx.event("exchange", self.key, "done").await?;
                Ok((self.answer)())
            }
        }
    };
}
exchange!(sqlx::Sqlite);
exchange!(sqlx::Postgres);

/// Work inside the database, with any type of request.
struct Note<R>(PhantomData<fn(R)>);

impl<D: OnceDb, R: Stored> DatabaseWork<D> for Note<R> {
    const NAME: &'static str = "notes";
    type Request = R;
    type Answer = ();

    async fn commit(&self, tx: &mut Tx<'_, D>, _: &R) -> Outcome<()> {
        tx.event("notes", "", "noted").await?;
        Ok(())
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Cart {
    tags: HashSet<String>,
    by_shop: BTreeMap<String, Vec<HashSet<u32>>>,
    steps: Vec<u32>,
}

/// A cart with the same content each time, but in varying order.
fn cart(tags: usize) -> Cart {
    let set = |from| (from..from + 3).collect();
    Cart {
        tags: (0..tags).map(|tag| format!("tag {tag}")).collect(),
        by_shop: [("a".to_owned(), vec![set(1), set(5)])].into(),
        steps: vec![1, 2, 3],
    }
}

macro_rules! unresolved {
    ($once:expr, $value:literal) => {
        let error = $once.run(Key::new("7"), 1.5).await.unwrap_err();
        assert!(matches!(&error, RunError::Unresolved { problem, .. } if problem.contains($value)), "{error}");
    };
}

/// Text of this length that PostgreSQL cannot compress.
pub(crate) fn noise(len: usize) -> String {
    let hashes =
        (0..=len / 64).map(|number| leasehold_once::Signature::of_bytes(&number.to_le_bytes()).to_string());
    hashes.collect::<String>()[..len].to_owned()
}

on_both_databases! {
    async fn the_topic_and_key_of_an_event_have_a_limit_and_its_payload_has_none(pool) {
        let mut tx = pool.begin().await.unwrap();
        let (text, payload) = (noise(2_601), noise(100_000));
        for topic_len in [0, 6, 1_301, 2_600] {
            let (topic, key) = text.split_at(topic_len);
            let refused = Tx::<Db>::new(&mut tx).event(topic, key, "").await.unwrap_err().to_string();
            assert!(refused.contains("2601 bytes together, and 2600 are allowed"), "{refused}");
            Tx::<Db>::new(&mut tx).event(topic, &key[1..], &payload).await.unwrap();
        }
        tx.commit().await.unwrap();
        let broker = Broker::new(|_| Answer::Confirms);
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        assert!(broker.wait_for(4).await.iter().all(|event| event.topic.len() + event.key.len() == 2_600));
        relay.abort();
    }

    async fn an_answer_that_cannot_be_read_back_is_not_committed(pool) {
        let charges = Arc::new(AtomicU32::new(0));
        let wrong = Exchange { charges: Arc::clone(&charges), effect: || 1, answer: || ("rate".to_owned(), f64::NAN), key: "7" };
        let wrong = Once::with_settings(pool.clone(), Leases::database(), wrong, patient());
        unresolved!(wrong, r#"the answer cannot be stored as JSON: invalid type: null, expected f64 at line 1 column 12, after ["rate",null"#);
        unresolved!(wrong, "null");
        drop(wrong);
        // The next release has fixed this.
        let right = Exchange { charges: Arc::clone(&charges), effect: || 1, answer: || ("rate".to_owned(), 2.5), key: "7" };
        let right = Once::with_settings(pool.clone(), Leases::database(), right, patient());
        assert_eq!(right.run(Key::new("7"), 1.5).await.unwrap(), ("rate".to_owned(), 2.5));
        assert_eq!(charges.load(Ordering::Relaxed), 1);
    }

    async fn an_answer_of_an_earlier_release_is_passed_on(pool) {
        let charges = Arc::new(AtomicU32::new(0));
        let old = Exchange { charges: Arc::clone(&charges), effect: || 1, answer: || "rate 2.5".to_owned(), key: "7" };
        let old = Once::with_settings(pool.clone(), Leases::database(), old, patient());
        assert_eq!(old.run(Key::new("7"), 1.5).await.unwrap(), "rate 2.5");
        drop(old);
        let new = Exchange { charges: Arc::clone(&charges), effect: || 1, answer: || ("rate".to_owned(), 2.5), key: "7" };
        let new = Once::with_settings(pool.clone(), Leases::database(), new, patient());
        let error = new.run(Key::new("7"), 1.5).await.unwrap_err();
        assert!(error.to_string().contains("took effect, and this release cannot read its stored answer"), "{error}");
        let response = error.into_response();
        assert_eq!((response.status(), charges.load(Ordering::Relaxed)), (StatusCode::OK, 1));
        assert_eq!(axum::body::to_bytes(response.into_body(), 100).await.unwrap(), r#""rate 2.5""#);
    }

    async fn an_effect_that_cannot_be_read_back_is_asked_for_again(pool) {
        let charges = Arc::new(AtomicU32::new(0));
        let wrong = Exchange { charges: Arc::clone(&charges), effect: || f64::INFINITY, answer: || f64::NAN, key: "7" };
        let wrong = Once::with_settings(pool.clone(), Leases::database(), wrong, patient());
        unresolved!(wrong, "expected f64");
        drop(wrong);
        // As stored by release 0.1.0.
        sqlx::query("UPDATE leasehold_once SET effect = 'null'").execute(&pool).await.unwrap();
        let right = Exchange { charges: Arc::clone(&charges), effect: || 2.5, answer: || 1, key: "7" };
        let right = Once::with_settings(pool.clone(), Leases::database(), right, patient());
        assert_eq!(right.run(Key::new("7"), 1.5).await.unwrap(), 1);
        assert_eq!(charges.load(Ordering::Relaxed), 1);
    }

    async fn a_request_that_cannot_be_read_back_is_refused_before_anything_is_done(pool) {
        let charges = Arc::new(AtomicU32::new(0));
        let work = Exchange { charges: Arc::clone(&charges), effect: || 1, answer: || 1, key: "7" };
        let once = Once::new(pool.clone(), Leases::database(), work);
        let error = once.run(Key::new("7"), f64::NAN).await.unwrap_err();
        assert!(matches!(error, RunError::Json { .. }), "{error}");
        assert!(error.to_string().contains("the request cannot be stored as JSON"), "{error}");
        assert_eq!(charges.load(Ordering::Relaxed), 0);
        assert_eq!(once.run(Key::new("7"), 1.5).await.unwrap(), 1);
    }

    async fn a_request_past_the_limit_is_refused_at_once(pool) {
        let mut settings = patient();
        assert_eq!(settings.request_len_max, 16 << 20);
        settings.request_len_max = 100_000;
        let once = Once::with_settings(pool.clone(), Leases::database(), Note::<String>(PhantomData), settings);
        for _ in 0..2 {
            let error = once.run(Key::new("7"), "x".repeat(100_000)).await.unwrap_err();
            assert!(matches!(error, RunError::TooLarge { len: 100_002, limit: 100_000, .. }), "{error}");
        }
        once.run(Key::new("7"), "x".repeat(99_998)).await.unwrap();
    }

    async fn an_integer_of_more_than_64_bits_is_compared_with_all_its_digits(pool) {
        const WEI: u128 = 20_000_000_000_000_000_001;
        let once = Once::new(pool.clone(), Leases::database(), Note::<(u128, HashSet<u32>)>(PhantomData));
        for _ in 0..5 {
            once.run(Key::new("7"), (WEI, (1..9).collect())).await.unwrap();
        }
        let error = once.run(Key::new("7"), (WEI + 1, (1..9).collect())).await.unwrap_err();
        assert!(matches!(error, RunError::OtherRequest { .. }), "{error}");
    }

    async fn a_set_is_the_same_in_any_order_and_a_list_is_not(pool) {
        let once = Once::new(pool.clone(), Leases::database(), Note::<Cart>(PhantomData));
        for size in [1, 2, 3, 20] {
            for _ in 0..10 {
                once.run(Key::new(size.to_string()), cart(size)).await.unwrap();
            }
            let others = [
                Cart { steps: vec![2, 1, 3], ..cart(size) },
                Cart { tags: (1..=size).map(|tag| format!("tag {tag}")).collect(), ..cart(size) },
                Cart { by_shop: [("a".to_owned(), vec![(5..8).collect(), (1..4).collect()])].into(), ..cart(size) },
            ];
            for other in others {
                let error = once.run(Key::new(size.to_string()), other).await.unwrap_err();
                assert!(matches!(error, RunError::OtherRequest { .. }), "{error}");
            }
        }
        let events: i64 = sqlx::query_scalar::<Db, _>("SELECT COUNT(*) FROM leasehold_outbox").fetch_one(&pool).await.unwrap();
        assert_eq!(events, 4);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn what_postgres_cannot_store_is_named_and_can_be_mended() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let charges = Arc::new(AtomicU32::new(0));
    let work = |key| Exchange { charges: Arc::clone(&charges), effect: || 1, answer: || 1, key };
    let wrong = Once::with_settings(pool.clone(), Leases::database(), work("a\0b"), patient());
    unresolved!(wrong, r#""a\0b""#);
    drop(wrong);
    let right = Once::with_settings(pool.clone(), Leases::database(), work("ab"), patient());
    assert_eq!(right.run(Key::new("7"), 1.5).await.unwrap(), 1);
    assert_eq!(charges.load(Ordering::Relaxed), 1);
}
