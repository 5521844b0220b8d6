//! Parcels at a warehouse in this process, which remembers ids for a limited time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use leasehold_once::{
    CallError, InSteps, Key, Leases, Once, OnceDb, Outcome, RunError, StepId, Steps, Tx, Work,
};
use sqlx::Pool;

use crate::admin::patient;

pub(crate) const DAY_MIN: u64 = 24 * 60;

/// The warehouse cannot be asked, so `resolve` repeats the call. The request says what the warehouse answers.
#[derive(Clone, Default)]
pub(crate) struct Parcels<const MEMORY_MIN: u64 = DAY_MIN> {
    calls: Arc<AtomicU32>,
    reservations: Arc<AtomicU32>,
    is_repaired: Arc<AtomicBool>,
}

impl<const MEMORY_MIN: u64> Parcels<MEMORY_MIN> {
    pub(crate) fn calls(&self) -> u32 {
        self.calls.load(Ordering::Relaxed)
    }

    pub(crate) fn reservations(&self) -> u32 {
        self.reservations.load(Ordering::Relaxed)
    }

    /// From now on, the warehouse sends a parcel for every call.
    pub(crate) fn repair(&self) {
        self.is_repaired.store(true, Ordering::Relaxed);
    }

    /// An instance that only works when a test says so.
    pub(crate) fn once<D: OnceDb>(&self, pool: &Pool<D>) -> Once<D, InSteps<Self>>
    where
        InSteps<Self>: Work<D>,
    {
        Once::with_settings(pool.clone(), Leases::database(), InSteps(self.clone()), patient())
    }
}

impl<D: OnceDb, const MEMORY_MIN: u64> Steps<D> for Parcels<MEMORY_MIN> {
    const NAME: &'static str = "parcels";
    const ID_MEMORY: Duration = Duration::from_secs(MEMORY_MIN * 60);
    type Request = String;
    type Effect = ();
    type Answer = ();

    async fn reserve(&self, _: &mut Tx<'_, D>, _: &String) -> Outcome<()> {
        self.reservations.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    async fn act(&self, id: &StepId, answer: &String) -> Result<(), CallError> {
        let in_an_hour = answer.strip_suffix(" within an hour");
        if in_an_hour.is_some() {
            id.within(Duration::from_secs(3_600))?;
        }
        self.calls.fetch_add(1, Ordering::Relaxed);
        match in_an_hour.unwrap_or(answer) {
            _ if self.is_repaired.load(Ordering::Relaxed) => Ok(()),
            "sent" => Ok(()),
            "silent, then busy" if id.age() > Duration::from_secs(1_800) => Err(CallError::not_done("busy")),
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

/// Sends a parcel whose key is the warehouse's answer.
pub(crate) async fn send<D: OnceDb, W>(once: &Once<D, W>, answer: &str) -> Result<(), RunError>
where
    W: Work<D, Request = String, Answer = ()>,
{
    once.run(Key::new(answer), answer.to_owned()).await
}

/// Records follow-up requests for parcels that the warehouse would send.
pub(crate) async fn record<D: OnceDb>(pool: &Pool<D>, keys: impl IntoIterator<Item = Key>)
where
    InSteps<Parcels>: Work<D, Request = String>,
{
    let mut tx = pool.begin().await.unwrap();
    for key in keys {
        Tx::<D>::new(&mut tx).request::<InSteps<Parcels>>(&key, &"sent".to_owned()).await.unwrap();
    }
    tx.commit().await.unwrap();
}

#[track_caller]
pub(crate) fn assert_too_old<A: std::fmt::Debug>(outcome: &Result<A, RunError>, age: &str) {
    let expected = format!("older than the {age} for");
    assert!(
        matches!(outcome, Err(RunError::Unresolved { problem, .. }) if problem.contains(&expected)),
        "{outcome:?}"
    );
}
