//! Work in steps: reservations, calls that did nothing, and outcomes that arrive later or from elsewhere.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use leasehold::memory::MemoryEndpoints;
use leasehold_once::admin::Admin;
use leasehold_once::{
    CallError, Failure, InSteps, Key, Leases, Once, OnceDb, Outcome, RunError, Settings, StepId, Steps, Tx,
    Work,
};
use sqlx::Pool;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::databases::on_both_databases;
use crate::payments::written;

/// The outside party's answer to the n-th call, and when it is asked for the outcome.
type Says = fn(u32) -> Result<String, CallError>;

/// Refunds of one payment, in cents.
#[derive(Clone)]
struct Refunds {
    act: Says,
    resolve: Says,
    calls: Arc<AtomicU32>,
    /// Each call adds a permit to `arrived`, and then takes one of these.
    may_answer: Arc<Semaphore>,
    arrived: Arc<Semaphore>,
    undo_fails: Arc<AtomicBool>,
    /// Whether steps ignore an error of the database.
    are_careless: Arc<AtomicBool>,
    /// Whether `settle` writes what the database refuses only when it commits.
    settle_dangles: Arc<AtomicBool>,
}

fn refunds(act: Says, resolve: Says) -> Refunds {
    Refunds {
        act,
        resolve,
        calls: Arc::default(),
        may_answer: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)),
        arrived: Arc::new(Semaphore::new(0)),
        undo_fails: Arc::default(),
        are_careless: Arc::default(),
        settle_dangles: Arc::default(),
    }
}

impl Refunds {
    /// Starts a request, and returns when its call has arrived. The call waits for a permit to answer.
    async fn hold<D: OnceDb, W: Work<D>>(
        &self,
        once: &Once<D, W>,
        key: &'static str,
        request: W::Request,
    ) -> JoinHandle<Result<W::Answer, RunError>> {
        self.may_answer.forget_permits(Semaphore::MAX_PERMITS);
        let once = once.clone();
        let call = tokio::spawn(async move { once.run(Key::new(key), request).await });
        self.arrived.acquire().await.unwrap().forget();
        call
    }
}

fn paid(number: u32) -> Result<String, CallError> {
    Ok(format!("re_{number}"))
}

fn unknown(_: u32) -> Result<String, CallError> {
    Err("the connection was reset".into())
}

fn pending(_: u32) -> Result<String, CallError> {
    Err(CallError::Pending)
}

fn declined(_: u32) -> Result<String, CallError> {
    Err(CallError::refused("the account is closed"))
}

/// Mails at a server that cannot be asked what it has sent.
#[derive(Clone)]
struct Mails(Refunds);

macro_rules! steps {
    ($database:ty) => {
        impl Steps<$database> for Refunds {
            const NAME: &'static str = "refunds";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = i64;
            type Effect = String;
            type Answer = String;

            async fn reserve(&self, tx: &mut Tx<'_, $database>, cents: &i64) -> Outcome<()> {
                let take = "UPDATE payment SET refundable = refundable - $1 WHERE refundable >= $1";
                match sqlx::query(take).bind(cents).execute(&mut **tx).await?.rows_affected() {
                    0 => return Err(Failure::refused("more than was paid")),
                    _ if self.are_careless.load(Ordering::Relaxed) => {
                        sqlx::query("INSERT INTO nowhere VALUES (1)").execute(&mut **tx).await.unwrap_err();
                    }
                    _ => {}
                }
                Ok(())
            }

            async fn act(&self, _: &StepId, _: &i64) -> Result<String, CallError> {
                let call = self.calls.fetch_add(1, Ordering::Relaxed);
                self.arrived.add_permits(1);
                self.may_answer.acquire().await?.forget();
                (self.act)(call)
            }

            async fn resolve(&self, _: &StepId, _: &i64) -> Result<String, CallError> {
                (self.resolve)(self.calls.load(Ordering::Relaxed))
            }

            async fn settle(&self, tx: &mut Tx<'_, $database>, _: &i64, refund: &String) -> Outcome<String> {
                let insert = sqlx::query("INSERT INTO ledger (order_id, charge) VALUES ('refund', $1)");
                insert.bind(refund).execute(&mut **tx).await?;
                if self.settle_dangles.load(Ordering::Relaxed) {
                    sqlx::query("INSERT INTO child VALUES (1)").execute(&mut **tx).await?;
                }
                tx.event("refunds", "", refund).await?;
                Ok(format!("refunded with {refund}"))
            }

            async fn undo(&self, tx: &mut Tx<'_, $database>, cents: &i64, _: &str) -> Outcome<()> {
                let give = sqlx::query("UPDATE payment SET refundable = refundable + $1");
                give.bind(cents).execute(&mut **tx).await?;
                if self.are_careless.load(Ordering::Relaxed) {
                    sqlx::query("INSERT INTO nowhere VALUES (1)").execute(&mut **tx).await.unwrap_err();
                }
                if self.undo_fails.load(Ordering::Relaxed) {
                    Err("the stock is locked".into())
                } else {
                    Ok(())
                }
            }
        }

        impl Steps<$database> for Mails {
            const NAME: &'static str = "mails";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = String;
            type Effect = String;
            type Answer = String;

            async fn act(&self, id: &StepId, _: &String) -> Result<String, CallError> {
                Steps::<$database>::act(&self.0, id, &0).await
            }

            async fn settle(
                &self,
                tx: &mut Tx<'_, $database>,
                to: &String,
                sent: &String,
            ) -> Outcome<String> {
                let insert = sqlx::query("INSERT INTO ledger (order_id, charge) VALUES ($1, $2)");
                insert.bind(to).bind(sent).execute(&mut **tx).await?;
                tx.event("mails", to, sent).await?;
                Ok(sent.clone())
            }
        }
    };
}
steps!(sqlx::Sqlite);
steps!(sqlx::Postgres);

/// Unfinished requests are due at once, but only processed when a test says so.
fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.look_after = Duration::ZERO;
    settings.reconcile_every = Duration::from_secs(3_600);
    settings
}

fn once<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W) -> Once<D, W> {
    Once::with_settings(pool.clone(), Leases::database(), work, settings())
}

/// Repeats a request, as callers do, while SQLite is busy.
async fn insist<D: OnceDb, W: Work<D>>(
    once: &Once<D, W>,
    key: u32,
    request: impl Fn() -> W::Request,
) -> Result<W::Answer, RunError> {
    loop {
        match once.run(Key::new(key.to_string()), request()).await {
            Err(RunError::Database { .. } | RunError::InProgress { .. }) => {}
            answer => return answer,
        }
    }
}

/// Runs the reconciler until only `unfinished` requests are left.
async fn reconcile<D: OnceDb, W: Work<D>>(once: &Once<D, W>, unfinished: u64) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    loop {
        once.reconcile().await.unwrap();
        let status = once.status().await.unwrap();
        if status.unfinished == unfinished {
            return;
        }
        assert!(tokio::time::Instant::now() < deadline, "{status:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

macro_rules! payment {
    ($pool:ident) => {
        sqlx::query("CREATE TABLE payment (refundable BIGINT NOT NULL)").execute(&$pool).await.unwrap();
        sqlx::query("INSERT INTO payment VALUES (1000)").execute(&$pool).await.unwrap();
    };
}

macro_rules! refundable {
    ($pool:ident) => {
        sqlx::query_scalar::<Db, i64>("SELECT refundable FROM payment").fetch_one(&$pool).await.unwrap()
    };
}

/// Makes all unfinished requests due now.
macro_rules! make_due {
    ($pool:ident) => {
        sqlx::query("UPDATE leasehold_once SET due_at_ms = 0 WHERE expires_at_ms IS NULL")
            .execute(&$pool)
            .await
            .unwrap()
    };
}

on_both_databases! {
    async fn refunds_at_once_are_not_more_than_the_payment(pool) {
        payment!(pool);
        let work = refunds(paid, unknown);
        let once = once(&pool, InSteps(work.clone()));
        let answers = join_all((0..8).map(|n| insist(&once, n, || 600))).await;
        assert_eq!(answers.iter().filter(|answer| answer.is_ok()).count(), 1);
        for (n, answer) in (0..).zip(&answers) {
            let again = insist(&once, n, || 600).await;
            assert_eq!(format!("{again:?}"), format!("{answer:?}"));
            assert!(matches!(answer, Ok(_) | Err(RunError::Refused { .. })), "{answer:?}");
        }
        assert_eq!((work.calls.load(Ordering::Relaxed), refundable!(pool)), (1, 400));
        assert_eq!(written::<Db>(&pool).await, (1, 1));
    }

    async fn a_refusal_gives_back_what_was_reserved(pool) {
        payment!(pool);
        let work = refunds(declined, unknown);
        let once = once(&pool, InSteps(work.clone()));
        let refused = once.run(Key::new("1"), 600).await;
        assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "the account is closed"), "{refused:?}");
        assert_eq!(refundable!(pool), 1_000);

        // A refusal that cannot be undone now stays a refusal. It is undone later, once.
        work.undo_fails.store(true, Ordering::Relaxed);
        let unresolved = once.run(Key::new("2"), 600).await;
        assert!(matches!(&unresolved, Err(RunError::Unresolved { problem, .. }) if problem.contains("the stock is locked")), "{unresolved:?}");
        assert_eq!(refundable!(pool), 400);
        work.undo_fails.store(false, Ordering::Relaxed);
        reconcile(&once, 0).await;
        let refused = once.run(Key::new("2"), 600).await;
        assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "the account is closed"), "{refused:?}");
        assert_eq!((work.calls.load(Ordering::Relaxed), refundable!(pool)), (2, 1_000));
    }

    async fn a_call_that_hangs_is_unresolved_with_the_time_that_it_had(pool) {
        let work = Refunds { may_answer: Arc::new(Semaphore::new(0)), ..refunds(paid, unknown) };
        let mut settings = settings();
        settings.step_timeout = Duration::from_millis(50);
        let once = Once::with_settings(pool.clone(), Leases::database(), InSteps(Mails(work)), settings);
        let unresolved = once.run(Key::new("1"), "ada@example.org".to_owned()).await;
        assert!(matches!(&unresolved, Err(RunError::Unresolved { problem, .. }) if problem.contains("did not end within 50ms")), "{unresolved:?}");
    }

    async fn mails_are_sent_once_while_their_server_says_later(pool) {
        // The first 100 of 150 calls do nothing.
        let says: Says = |call| match call {
            0..50 => Err(CallError::not_done("451 try again later")),
            50..100 => Err(CallError::retry_after(Duration::from_millis(50), "429")),
            _ => paid(call),
        };
        let mails = Mails(refunds(says, unknown));
        let once = once(&pool, InSteps(mails.clone()));
        let first = join_all((0..50).map(|n| insist(&once, n, move || format!("{n}@example.com")))).await;
        assert!(first.iter().all(Result::is_err), "{first:?}");
        // It is certain that nothing was sent.
        let unknown: i64 = sqlx::query_scalar::<Db, _>("SELECT MAX(unknown_count) FROM leasehold_once").fetch_one(&pool).await.unwrap();
        assert_eq!(unknown, 0);
        reconcile(&once, 0).await;
        assert_eq!(mails.0.calls.load(Ordering::Relaxed), 150);
        let sent: i64 = sqlx::query_scalar::<Db, _>("SELECT COUNT(DISTINCT charge) FROM ledger").fetch_one(&pool).await.unwrap();
        assert_eq!((sent, written::<Db>(&pool).await), (50, (50, 50)));
    }

    async fn nobody_is_called_before_the_time_that_it_asked_for(pool) {
        let says: Says = |call| if call == 0 { Err(CallError::retry_after(Duration::from_secs(100_000), "429")) } else { paid(call) };
        let mails = Mails(refunds(says, unknown));
        let once = once(&pool, InSteps(mails.clone()));
        for _ in 0..3 {
            let later = once.run(Key::new("7"), "a".to_owned()).await;
            let Err(RunError::NotDone { reason, retry_after, .. }) = later else { panic!("{later:?}") };
            // The pause is limited to an hour.
            assert!(reason == "429" && retry_after > Duration::from_secs(3_500) && retry_after <= Duration::from_secs(3_600));
            assert_eq!(once.reconcile().await.unwrap(), 0);
        }
        assert_eq!(mails.0.calls.load(Ordering::Relaxed), 1);
        make_due!(pool);
        assert_eq!(once.run(Key::new("7"), "a".to_owned()).await.unwrap(), "re_1");
    }

    async fn a_webhook_settles_or_refuses_what_is_pending(pool) {
        payment!(pool);
        let work = refunds(pending, unknown);
        let once = once(&pool, InSteps(work.clone()));
        for key in ["1", "2"] {
            for _ in 0..2 {
                let accepted = once.run(Key::new(key), 500).await;
                assert!(matches!(accepted, Err(RunError::Pending { .. })), "{accepted:?}");
            }
        }
        make_due!(pool);
        assert_eq!(once.reconcile().await.unwrap(), 0);
        // The requests do not count as unresolved, even when the bank is about to be asked again.
        sqlx::query("UPDATE leasehold_once SET due_at_ms = due_at_ms - 10000").execute(&pool).await.unwrap();
        let status = once.status().await.unwrap();
        assert_eq!((status.unfinished, status.unresolved, work.calls.load(Ordering::Relaxed)), (2, 0, 2));

        let (first, second) = (Key::new("1"), Key::new("2"));
        for _ in 0..2 {
            once.settle(&first, "re_9".to_owned()).await.unwrap();
            once.refuse(&second, "the bank said no").await.unwrap();
        }
        assert_eq!(once.run(first.clone(), 500).await.unwrap(), "refunded with re_9");
        let refused = once.run(second.clone(), 500).await;
        assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "the bank said no"), "{refused:?}");
        assert_eq!((refundable!(pool), written::<Db>(&pool).await), (500, (1, 1)));

        let late = once.refuse(&first, "too late").await;
        assert!(matches!(late, Err(RunError::TookEffect { .. })), "{late:?}");
        // The customer missed the refusal, and changed the order. After a late payment, another key would pay twice.
        let changed = once.run(second.clone(), 400).await;
        assert!(matches!(&changed, Err(RunError::Refused { reason, .. }) if reason == "the bank said no"), "{changed:?}");
        let late = once.settle(&second, "re_9".to_owned()).await;
        assert!(matches!(&late, Err(RunError::Refused { reason, .. }) if reason.contains("return the money")), "{late:?}");
        assert!(matches!(once.run(second, 400).await, Err(RunError::OtherRequest { .. })));
        let missing = once.settle(&Key::new("3"), "re_9".to_owned()).await;
        assert!(matches!(missing, Err(RunError::NotFound { .. })), "{missing:?}");
    }

    async fn a_webhook_is_heard_while_all_requests_wait_for_it(pool) {
        payment!(pool);
        let work = refunds(pending, unknown);
        let mut settings = settings();
        settings.in_flight_max = 1;
        let once = Once::with_settings(pool.clone(), Leases::database(), InSteps(work.clone()), settings);
        let call = work.hold(&once, "1", 100).await;
        let other = once.run(Key::new("2"), 100).await;
        assert!(matches!(other, Err(RunError::Overloaded { limit: 1 })), "{other:?}");
        once.settle(&Key::new("1"), "re_0".to_owned()).await.unwrap();
        work.may_answer.add_permits(1);
        assert_eq!(call.await.unwrap().unwrap(), "refunded with re_0");
    }

    async fn a_webhook_may_come_before_the_answer(pool) {
        payment!(pool);
        // An effect takes precedence over a refusal, and a refusal over a call without an effect.
        let cases: [(_, Says, _, _); 5] = [
            ("1", pending, true, 900), ("2", unknown, true, 800), ("3", paid, true, 700), ("4", pending, false, 700), ("5", paid, false, 600),
        ];
        for (key, says, is_paid, refundable) in cases {
            let work = refunds(says, unknown);
            let once = once(&pool, InSteps(work.clone()));
            let call = work.hold(&once, key, 100).await;
            if is_paid {
                once.settle(&Key::new(key), "re_0".to_owned()).await.unwrap();
            } else {
                once.refuse(&Key::new(key), "no").await.unwrap();
            }
            work.may_answer.add_permits(1);
            match call.await.unwrap() {
                Ok(answer) => assert_eq!((answer.as_str(), key == "4"), ("refunded with re_0", false)),
                refused => assert!(key == "4" && matches!(refused, Err(RunError::Refused { .. })), "{refused:?}"),
            }
            assert_eq!(refundable!(pool), refundable);
        }
        assert_eq!(written::<Db>(&pool).await, (4, 4));
    }

    async fn an_effect_after_a_refusal_is_kept_and_counted(pool) {
        payment!(pool);
        let (once, key) = (once(&pool, InSteps(refunds(pending, pending))), Key::new("1"));
        once.run(key.clone(), 100).await.unwrap_err();
        once.refuse(&key, "no webhook came").await.unwrap();
        for _webhook in 0..2 {
            let late = once.settle(&key, "re_9".to_owned()).await;
            assert!(matches!(late, Err(RunError::Refused { .. })), "{late:?}");
        }
        assert_eq!(once.status().await.unwrap().counts.late_effects, 1);
        let request = Admin::new(pool.clone()).request("refunds", &key).await.unwrap().unwrap();
        assert_eq!(request.effect.as_deref(), Some("\"re_9\""));
    }

    async fn a_decision_that_does_not_come_for_days_is_missed(pool) {
        payment!(pool);
        let once = once(&pool, InSteps(refunds(pending, pending)));
        once.run(Key::new("1"), 100).await.unwrap_err();
        assert_eq!(once.status().await.unwrap().unresolved, 0);
        let three_days_ago = "UPDATE leasehold_once SET created_at_ms = created_at_ms - 259200000";
        sqlx::query(three_days_ago).execute(&pool).await.unwrap();
        assert_eq!(once.status().await.unwrap().unresolved, 1);
    }

    async fn a_later_holder_shuts_the_earlier_one_out_and_learns_its_effect(pool) {
        let mails = Mails(refunds(paid, unknown));
        let once = once(&pool, InSteps(mails.clone()));
        let late = mails.0.hold(&once, "7", "a".to_owned()).await;
        // Simulate a paused holder: its row becomes free, and a later holder takes it without knowing the
        // effect.
        sqlx::query("UPDATE leasehold_once SET leased_until_ms = 0, token = token + 1").execute(&pool).await.unwrap();
        mails.0.may_answer.add_permits(1);
        let late = late.await.unwrap();
        assert!(matches!(late, Err(RunError::InProgress { .. })), "{late:?}");
        assert_eq!(written::<Db>(&pool).await, (0, 0));
        assert_eq!(once.reconcile().await.unwrap(), 1);
        assert_eq!((mails.0.calls.load(Ordering::Relaxed), written::<Db>(&pool).await), (1, (1, 1)));
    }

    async fn leases_of_redis_servers_serve_steps_as_well(pool) {
        payment!(pool);
        let endpoints = MemoryEndpoints::new(3).unwrap();
        let locks = leasehold::Client::builder().memory(&endpoints).connect().await.unwrap();
        let work = refunds(|call| if call == 0 { Err(CallError::not_done("busy")) } else { pending(call) }, unknown);
        let once = Once::with_settings(pool.clone(), locks, InSteps(work.clone()), settings());
        let key = Key::new("7");
        for _ in 0..2 {
            let busy = once.run(key.clone(), 600).await;
            assert!(matches!(busy, Err(RunError::NotDone { .. })), "{busy:?}");
        }
        make_due!(pool);
        let accepted = once.run(key.clone(), 600).await;
        assert!(matches!(accepted, Err(RunError::Pending { .. })), "{accepted:?}");
        once.settle(&key, "re_7".to_owned()).await.unwrap();
        reconcile(&once, 0).await;
        assert_eq!(once.run(key, 600).await.unwrap(), "refunded with re_7");
        assert_eq!((work.calls.load(Ordering::Relaxed), refundable!(pool)), (2, 400));
    }

    // After an ignored error, PostgreSQL rolls back when it is asked to commit, and does not say so.
    async fn a_reservation_and_its_end_are_written_or_known_to_be_missing(pool) {
        payment!(pool);
        let work = refunds(paid, unknown);
        work.are_careless.store(true, Ordering::Relaxed);
        let outcome = once(&pool, InSteps(work.clone())).run(Key::new("1"), 600).await;
        let found = (work.calls.load(Ordering::Relaxed), refundable!(pool));
        assert_eq!(found, if outcome.is_ok() { (1, 400) } else { (0, 1000) }, "{outcome:?}");

        let work = refunds(declined, unknown);
        let once = once(&pool, InSteps(work.clone()));
        let before = refundable!(pool);
        let asking = work.hold(&once, "2", 100).await;
        work.are_careless.store(true, Ordering::Relaxed);
        work.may_answer.add_permits(1);
        let outcome = asking.await.unwrap();
        let is_refused = matches!(outcome, Err(RunError::Refused { .. }));
        assert_eq!(refundable!(pool), if is_refused { before } else { before - 100 }, "{outcome:?}");
        assert_eq!(once.status().await.unwrap().unfinished, u64::from(!is_refused) + u64::from(before == 1000));
    }

    async fn a_call_that_hangs_delays_no_other_request(pool) {
        let mails = Mails(refunds(paid, unknown));
        mails.0.may_answer.forget_permits(Semaphore::MAX_PERMITS);
        let mut settings = Settings::default();
        settings.reconcile_every = Duration::from_millis(10);
        let once = Once::with_settings(pool.clone(), Leases::database(), InSteps(mails.clone()), settings);
        for key in ["1", "2"] {
            let mut tx = pool.begin().await.unwrap();
            Tx::<Db>::new(&mut tx).request::<InSteps<Mails>>(&Key::new(key), &"a".to_owned()).await.unwrap();
            tx.commit().await.unwrap();
            let arrived = tokio::time::timeout(Duration::from_secs(20), mails.0.arrived.acquire()).await;
            arrived.expect("the call was made while another one hangs").unwrap().forget();
        }
        mails.0.may_answer.add_permits(2);
        reconcile(&once, 0).await;
    }

    async fn a_refund_that_cannot_be_committed_is_unresolved(pool) {
        payment!(pool);
        for table in [
            "CREATE TABLE parent (id BIGINT PRIMARY KEY)",
            "CREATE TABLE child (id BIGINT REFERENCES parent (id) DEFERRABLE INITIALLY DEFERRED)",
        ] {
            sqlx::query(table).execute(&pool).await.unwrap();
        }
        let work = refunds(paid, unknown);
        work.settle_dangles.store(true, Ordering::Relaxed);
        let once = Once::new(pool.clone(), Leases::database(), InSteps(work.clone()));
        let outcome = once.run(Key::new("1"), 600).await;
        assert!(matches!(&outcome, Err(RunError::Unresolved { problem, .. }) if problem.to_lowercase().contains("foreign key")), "{outcome:?}");
        assert_eq!(once.status().await.unwrap().unresolved, 1);
        once.run(Key::new("2"), 300).await.unwrap_err();
        Admin::new(pool.clone()).refuse_reversed("refunds", &Key::new("2"), "reversed").await.unwrap();
        reconcile(&once, 1).await;
        assert_eq!(refundable!(pool), 400);
        work.settle_dangles.store(false, Ordering::Relaxed);
        make_due!(pool);
        assert_eq!(once.run(Key::new("1"), 600).await.unwrap(), "refunded with re_0");
        assert_eq!(work.calls.load(Ordering::Relaxed), 2);
    }

    async fn what_nobody_can_be_asked_about_is_decided_by_hand(pool) {
        let mails = Mails(refunds(unknown, unknown));
        let once = once(&pool, InSteps(mails.clone()));
        for key in ["1", "2"] {
            for _ in 0..2 {
                let unresolved = once.run(Key::new(key), "a".to_owned()).await;
                assert!(matches!(unresolved, Err(RunError::Unresolved { .. })), "{unresolved:?}");
            }
        }
        assert_eq!((once.status().await.unwrap().unresolved, mails.0.calls.load(Ordering::Relaxed)), (2, 2));
        once.settle(&Key::new("1"), "seen in its log".to_owned()).await.unwrap();
        once.refuse(&Key::new("2"), "the address is wrong").await.unwrap();
        assert_eq!(once.run(Key::new("1"), "a".to_owned()).await.unwrap(), "seen in its log");
        assert!(matches!(once.run(Key::new("2"), "a".to_owned()).await, Err(RunError::Refused { .. })));
        assert_eq!((once.status().await.unwrap().unfinished, written::<Db>(&pool).await), (0, (1, 1)));
    }
}

/// Nobody else knows the outcome, and the outside party cannot be asked for it.
#[tokio::test]
async fn what_came_of_a_call_is_written_when_the_database_can_write_again() {
    let (log, _capturing) = crate::log::Log::capture();
    let (_kept, pool) = crate::databases::sqlite().await;
    let full = "CREATE TRIGGER full BEFORE UPDATE OF effect ON leasehold_once BEGIN SELECT RAISE(ABORT, 'the disk is full'); END";
    sqlx::query(full).execute(&pool).await.unwrap();
    let mails = Mails(refunds(paid, unknown));
    let once = once(&pool, InSteps(mails.clone()));
    let sending = tokio::spawn(async move { once.run(Key::new("7"), "a".to_owned()).await });
    log.wait_for("the disk is full").await;
    sqlx::query("DROP TRIGGER full").execute(&pool).await.unwrap();
    assert_eq!(sending.await.unwrap().unwrap(), "re_0");
    assert_eq!((mails.0.calls.load(Ordering::Relaxed), written(&pool).await), (1, (1, 1)));
}
