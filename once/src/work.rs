//! The traits that users implement for work that takes effect once.

use std::time::Duration;

use futures::future::BoxFuture;

use crate::db::OnceDb;
use crate::json::{Stored, agree};
use crate::key::StepId;
use crate::outcome::{CallError, Outcome, Resolved};
use crate::tx::Tx;

/// Work with an effect outside the database, such as an invoice that another company issues.
///
/// After a crash, each step may run again in another process. Use [`DatabaseWork`] for work without such an
/// effect, and [`Steps`](crate::Steps) for payments: they need a reservation, and an outside party may decide later.
#[diagnostic::on_unimplemented(note = "pass a type that implements `Steps` as `InSteps(..)`")]
pub trait Work<D: OnceDb>: Send + Sync + 'static {
    /// The name of this work's records and leases. It must be unique among all services that share the
    /// database, the Redis servers **or the account at the outside party**, so put the service into it:
    /// `tea-shop-payments`. Otherwise the bank answers one shop's order 1001 with the charge of another's. A process
    /// cannot use it for a second type.
    ///
    /// **Do not change it.** It is part of the [`StepId`]. A repeated request would not find its record under
    /// the new name, and the outside party would not recognize its id: the customer pays twice. Services that already
    /// share a name keep it, and give new orders other keys.
    const NAME: &'static str;
    /// How long the outside party remembers a [`StepId`], as its own documentation says. There is no default, because
    /// parties keep an id for anything from half an hour to weeks.
    ///
    /// The library subtracts a margin for a call that is slow to arrive: a tenth, and at most an hour. Once a request has
    /// that [age](StepId::age), neither [`act`](Self::act) nor [`resolve`](Self::resolve) is called, because the party could
    /// take the id for a new one and act again. A webhook or a person then calls [`Once::settle`](crate::Once::settle) or
    /// [`Once::refuse`](crate::Once::refuse). If no call has acted, [`Admin::send_now`](crate::admin::Admin::send_now)
    /// sends the request.
    ///
    /// Use `Duration::MAX` if the party never forgets an id, or if it takes none. With zero, no call is ever made.
    const ID_MEMORY: Duration;
    /// The request. It is saved before [`act`](Self::act) is called.
    ///
    /// Requests, effects and answers outlive a release, so give new fields `#[serde(default)]`. Let callers send a new
    /// field only when no old instance is left, which would silently ignore its value, such as a coupon. An instance that
    /// cannot read a stored request leaves it to those that can. Before you remove a field, keep it for a release with
    /// `#[serde(default, skip_serializing)]`. Delete it when no unfinished request has it.
    ///
    /// A repeated request must be equal, so it must not contain the time or random values. The order may
    /// differ in sets, but not in lists.
    type Request: Stored;
    /// The outcome of the outside call. It is saved before [`commit`](Self::commit).
    type Effect: Stored;
    /// The answer to the request and to every repetition.
    type Answer: Stored;

    /// Calls the outside party. The id is the same on every attempt, and counts for as long as the outside party
    /// remembers it: [`ID_MEMORY`](Self::ID_MEMORY). An error means that the outcome is unknown. If the call certainly had no
    /// effect and never will, as with a declined card, return [`Failure::refused`](crate::Failure::refused).
    ///
    /// No other process runs this step at the same time, unless this process is paused here. The outside
    /// party must therefore deduplicate by id.
    fn act(&self, id: &StepId, request: &Self::Request)
    -> impl Future<Output = Outcome<Self::Effect>> + Send;

    /// Asks the outside party for the outcome of `id`.
    fn resolve(
        &self,
        id: &StepId,
        request: &Self::Request,
    ) -> impl Future<Output = Outcome<Resolved<Self::Effect>>> + Send;

    /// Writes business rows and events. They are committed together with the answer, or not at all.
    ///
    /// Only use `tx` here, because the transaction may run again if the commit fails. Any isolation level works: after a
    /// conflict with another transaction, the library retries up to 20 times.
    /// [`Failure::Refused`](crate::Failure::Refused) counts as unknown here: the outside effect has happened and
    /// still has to be recorded.
    fn commit(
        &self,
        tx: &mut Tx<'_, D>,
        request: &Self::Request,
        effect: &Self::Effect,
    ) -> impl Future<Output = Outcome<Self::Answer>> + Send;

    /// Whether two reports mean the same outside effect. If another effect is reported for a finished request,
    /// such as a second charge, it is counted as [`late_effects`](crate::Counts::late_effects).
    ///
    /// Default: they are equal, or one has fields that the other lacks. If each has such a field, they differ.
    /// `()` and `None` are never compared, and count as the same as every effect.
    /// Compare only the id if an effect has fields that change, such as a status: `first.charge == second.charge`.
    #[must_use]
    fn is_same_effect(first: &Self::Effect, second: &Self::Effect) -> bool {
        agree(first, second)
    }

    /// The effect of work that has none outside the database.
    #[doc(hidden)]
    fn no_effect() -> Option<Self::Effect> {
        None
    }

    /// The work's own [`Steps`](crate::Steps). This is not a method, so that it cannot collide with a user's
    /// method.
    #[doc(hidden)]
    fn in_steps(work: &Self) -> Option<&dyn DynSteps<D, Self::Request, Self::Effect>> {
        let _ = work;
        None
    }
}

/// Work inside the database. It runs in a single transaction, so it needs no lease. After a
/// [`RunError::Database`](crate::RunError::Database), repeat the request to learn the outcome.
pub trait DatabaseWork<D: OnceDb>: Send + Sync + 'static {
    /// The name of this work's records. Do not change it while callers may repeat a request.
    const NAME: &'static str;
    /// The request.
    type Request: Stored;
    /// The answer to the request and to every repetition.
    type Answer: Stored;

    /// Writes business rows and events. They are committed together with the answer, or not at all.
    ///
    /// Only use `tx` here, because the transaction runs again if the database aborts it in favor of another
    /// one.
    fn commit(
        &self,
        tx: &mut Tx<'_, D>,
        request: &Self::Request,
    ) -> impl Future<Output = Outcome<Self::Answer>> + Send;
}

impl<D: OnceDb, W: DatabaseWork<D>> Work<D> for W {
    const NAME: &'static str = W::NAME;
    const ID_MEMORY: Duration = Duration::MAX;
    type Request = W::Request;
    type Effect = ();
    type Answer = W::Answer;

    async fn act(&self, _: &StepId, _: &W::Request) -> Outcome<()> {
        Ok(())
    }

    async fn resolve(&self, _: &StepId, _: &W::Request) -> Outcome<Resolved<()>> {
        Ok(Resolved::Done(()))
    }

    fn commit(
        &self,
        tx: &mut Tx<'_, D>,
        request: &W::Request,
        (): &(),
    ) -> impl Future<Output = Outcome<W::Answer>> + Send {
        DatabaseWork::commit(self, tx, request)
    }

    fn no_effect() -> Option<()> {
        Some(())
    }
}

pub(crate) type Call<'a, E> = BoxFuture<'a, Result<E, CallError>>;

/// [`Steps`](crate::Steps) as a trait object, for the engine.
pub trait DynSteps<D: OnceDb, R, E>: Send + Sync {
    fn reserve<'a>(&'a self, tx: &'a mut Tx<'_, D>, request: &'a R) -> BoxFuture<'a, Outcome<()>>;
    fn act<'a>(&'a self, id: &'a StepId, request: &'a R) -> Call<'a, E>;
    fn resolve<'a>(&'a self, id: &'a StepId, request: &'a R) -> Call<'a, E>;
    fn undo<'a>(
        &'a self,
        tx: &'a mut Tx<'_, D>,
        request: &'a R,
        reason: &'a str,
    ) -> BoxFuture<'a, Outcome<()>>;
}
