//! An outside party gets no id that it may have forgotten.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold_once::admin::{Admin, RequestState};
use leasehold_once::{
    CallError, InSteps, Key, Leases, Once, OnceDb, Outcome, RunError, StepId, Steps, Tx, Work,
};
use sqlx::Pool;

use crate::admin::patient;
use crate::databases::{on_both_databases, pass_hours};
use crate::payments::{Bank, Mood, Payments, order, written};

/// A warehouse that cannot be asked, so `resolve` repeats the call. The request says what the warehouse answers. With
/// `IS_LONG`, it remembers ids for a week.
#[derive(Clone, Default)]
struct Parcels<const IS_LONG: bool>(Arc<AtomicU32>);

impl<const IS_LONG: bool> Parcels<IS_LONG> {
    fn calls(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

macro_rules! parcels {
    ($is_long:literal $(, $memory:item)?) => {
        impl<D: OnceDb> Steps<D> for Parcels<$is_long> {
            const NAME: &'static str = "parcels";
            $($memory)?
            type Request = String;
            type Effect = ();
            type Answer = ();

            async fn act(&self, id: &StepId, answer: &String) -> Result<(), CallError> {
                if answer == "within an hour" {
                    id.within(Duration::from_secs(3_600))?;
                }
                self.0.fetch_add(1, Ordering::Relaxed);
                match answer.as_str() {
                    "sent" => Ok(()),
                    "busy" => Err(CallError::not_done("busy")),
                    "later" => Err(CallError::Pending),
                    _ => Err("no answer".into()),
                }
            }

            async fn resolve(&self, id: &StepId, answer: &String) -> Result<(), CallError> {
                Steps::<D>::act(self, id, answer).await
            }

            async fn settle(&self, _: &mut Tx<'_, D>, _: &String, (): &()) -> Outcome<()> {
                Ok(())
            }
        }
    };
}
parcels!(false);
parcels!(true, const ID_MEMORY: Duration = Duration::from_secs((7 * 24 - 1) * 3_600););

fn once<D: OnceDb, W: Work<D>>(pool: &Pool<D>, work: W) -> Once<D, W> {
    Once::with_settings(pool.clone(), Leases::database(), work, patient())
}

/// Sends a parcel whose key is the warehouse's answer.
async fn send<D: OnceDb, W>(once: &Once<D, W>, answer: &str) -> Result<(), RunError>
where
    W: Work<D, Request = String, Answer = ()>,
{
    once.run(Key::new(answer), answer.to_owned()).await
}

#[track_caller]
fn assert_too_old<A: std::fmt::Debug>(outcome: &Result<A, RunError>, age: &str) {
    let expected = format!("older than the {age} for");
    assert!(
        matches!(outcome, Err(RunError::Unresolved { problem, .. }) if problem.contains(&expected)),
        "{outcome:?}"
    );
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
        let parcels = Parcels::<false>::default();
        let once = once(&pool, InSteps(parcels.clone()));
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
        let parcels = Parcels::<true>::default();
        let once = once(&pool, InSteps(parcels.clone()));
        send(&once, "silent").await.unwrap_err();
        send(&once, "within an hour").await.unwrap_err();
        let before = parcels.calls();
        pass_hours!(pool, 166);
        send(&once, "silent").await.unwrap_err();
        assert_too_old(&send(&once, "within an hour").await, "1 h");
        pass_hours!(pool, 1);
        assert_too_old(&send(&once, "silent").await, "6 days 23 h");
        assert_eq!(parcels.calls(), before + 1);
    }

    async fn an_old_request_that_was_never_sent_says_so_and_goes_on_with_a_longer_limit(pool) {
        let key = Key::new("sent");
        let mut tx = pool.begin().await.unwrap();
        Tx::<Db>::new(&mut tx).request::<InSteps<Parcels<false>>>(&key, &"sent".to_owned()).await.unwrap();
        tx.commit().await.unwrap();
        pass_hours!(pool, 48);
        let short = once(&pool, InSteps(Parcels::<false>::default()));
        for _ in 0..2 {
            assert_too_old(&send(&short, "sent").await, "23 h");
        }
        let request = Admin::new(pool.clone()).request("parcels", &key).await.unwrap().unwrap();
        assert_eq!(request.report.state, RequestState::Pending);
        drop(short);
        send(&once(&pool, InSteps(Parcels::<true>::default())), "sent").await.unwrap();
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
