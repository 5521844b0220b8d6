//! Work in several steps: reserve, call, settle or undo. The engine runs it as a [`Work`].

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};

use crate::db::OnceDb;
use crate::json::{Stored, agree};
use crate::key::StepId;
use crate::outcome::{CallError, Outcome, Resolved};
use crate::tx::Tx;
use crate::work::{Call, DynSteps, Work};

/// Work that needs more than [`Work`] offers. Examples are a reservation before the call, and an outside
/// party that asks for a retry, decides later, or cannot tell you the outcome.
///
/// | step | when it runs | in a transaction |
/// |---|---|---|
/// | [`reserve`](Self::reserve) | once, before the first call | yes |
/// | [`act`](Self::act) | until its outcome is known, always with the same id | |
/// | [`resolve`](Self::resolve) | after a call with an unknown outcome | |
/// | [`settle`](Self::settle) | once, after the call took effect | yes, with the answer |
/// | [`undo`](Self::undo) | once, if the request is refused after a reservation | yes, with the refusal |
///
/// `Steps<Sqlite>` and `Steps<Postgres>` need separate implementations. If you test on SQLite and deploy on PostgreSQL,
/// generate both with a macro.
///
/// If your data is in MySQL, the crate still needs PostgreSQL or SQLite for its own tables. Treat MySQL as an outside
/// party: let `act` write your rows in one transaction, and with them the [`StepId`] to a `UNIQUE` column. If a row with
/// that id exists, an earlier attempt has committed, so return success. That column never forgets an id, so set
/// [`ID_MEMORY`](Self::ID_MEMORY) to `Duration::MAX`.
///
/// Pass your steps to [`Once::new`](crate::Once::new) as [`InSteps`]:
///
/// ```
#[doc = include_str!("../examples/payments.rs")]
/// ```
pub trait Steps<D: OnceDb>: Send + Sync + 'static {
    /// The name of this work's records, as in [`Work::NAME`]: unique for the account at the outside party, and never
    /// changed.
    ///
    /// If you convert a [`Work`] to steps, keep its name. [`reserve`](Self::reserve) then also runs for requests
    /// that the earlier release has started, and instances of that release leave requests in steps to the new
    /// one. If your tables have version 1, update this library one release before you convert.
    const NAME: &'static str;
    /// How long the outside party remembers a [`StepId`], as its own documentation says. [`Work::ID_MEMORY`] has the
    /// rules. Shortly before a request has this age, the library stops calling [`act`](Self::act) and
    /// [`resolve`](Self::resolve).
    ///
    /// There is no default, so this does not compile:
    ///
    /// ```compile_fail,E0046
    /// # use leasehold_once::{CallError, OnceDb, Outcome, StepId, Steps, Tx};
    /// # struct Mails;
    /// impl<D: OnceDb> Steps<D> for Mails {
    ///     const NAME: &'static str = "mails";
    ///     // Missing: const ID_MEMORY: std::time::Duration = ...;
    /// #   type Request = ();
    /// #   type Effect = ();
    /// #   type Answer = ();
    /// #   async fn act(&self, _: &StepId, _: &()) -> Result<(), CallError> { Ok(()) }
    /// #   async fn settle(&self, _: &mut Tx<'_, D>, _: &(), _: &()) -> Outcome<()> { Ok(()) }
    /// }
    /// ```
    const ID_MEMORY: Duration;
    /// The request. See [`Work::Request`] for its requirements.
    type Request: Stored;
    /// The outcome of the outside call. It is saved before [`settle`](Self::settle).
    ///
    /// Use the bank's number of the charge, so that the library notices a second charge. If your effect was `()`,
    /// change it to `Option<String>`, because the stored requests have no number.
    type Effect: Stored;
    /// The answer to the request and to every repetition.
    type Answer: Stored;

    /// Reserves what the call needs, such as stock or a refundable amount, in its own transaction.
    /// Every failure rolls the transaction back. [`Failure::Refused`](crate::Failure::Refused) ends the request;
    /// after any other one, this step runs again later. [`Failure::not_yet`](crate::Failure::not_yet) says that
    /// this may take days.
    ///
    /// Refuse an order that your rows have as paid, if it may have been paid under another key or without this crate.
    ///
    /// The effect may be known before this step has run, from an early webhook or a release without steps. This
    /// step then runs in the transaction of [`settle`](Self::settle), and a refusal does not end the request,
    /// because the customer has paid. The request stays unresolved until this step succeeds, or until somebody
    /// reverses the effect and calls [`Admin::refuse_reversed`](crate::admin::Admin::refuse_reversed).
    ///
    /// Default: reserves nothing.
    fn reserve(
        &self,
        tx: &mut Tx<'_, D>,
        request: &Self::Request,
    ) -> impl Future<Output = Outcome<()>> + Send {
        let _ = (tx, request);
        ready(Ok(()))
    }

    /// Calls the outside party. The id is the same on every attempt, so that the outside party can
    /// deduplicate by it, for as long as it remembers the id: [`ID_MEMORY`](Self::ID_MEMORY).
    fn act(
        &self,
        id: &StepId,
        request: &Self::Request,
    ) -> impl Future<Output = Result<Self::Effect, CallError>> + Send;

    /// Asks the outside party for the outcome of the call.
    ///
    /// Return [`CallError::NotDone`] only if the outside party says that the call did nothing:
    /// [`act`](Self::act) then runs again: at once, or after the `retry_after` that you set. If it could not be
    /// asked, because it is busy or does not answer, return any other error, and it is asked again later.
    ///
    /// Default: the outside party cannot be asked. If a process crashes during the call, the request stays
    /// unresolved until somebody decides it with [`Once::settle`](crate::Once::settle) or
    /// [`Once::refuse`](crate::Once::refuse).
    fn resolve(
        &self,
        id: &StepId,
        request: &Self::Request,
    ) -> impl Future<Output = Result<Self::Effect, CallError>> + Send {
        let _ = (id, request);
        ready(
            Err("the outcome of the call cannot be queried; settle or refuse the request by its key".into()),
        )
    }

    /// Writes business rows, events and follow-up requests. They are committed together with the answer, or
    /// not at all.
    ///
    /// Only use `tx` here. After either kind of [`Failure`](crate::Failure), this step runs again later, because
    /// the outside effect has happened and still has to be recorded.
    fn settle(
        &self,
        tx: &mut Tx<'_, D>,
        request: &Self::Request,
        effect: &Self::Effect,
    ) -> impl Future<Output = Outcome<Self::Answer>> + Send;

    /// Whether two reports mean the same outside effect, as in [`Work::is_same_effect`].
    #[must_use]
    fn is_same_effect(first: &Self::Effect, second: &Self::Effect) -> bool {
        agree(first, second)
    }

    /// Undoes [`reserve`](Self::reserve) in the transaction that records the refusal. After an error, this
    /// step runs again later.
    ///
    /// Default: undoes nothing.
    fn undo(
        &self,
        tx: &mut Tx<'_, D>,
        request: &Self::Request,
        reason: &str,
    ) -> impl Future<Output = Outcome<()>> + Send {
        let _ = (tx, request, reason);
        ready(Ok(()))
    }
}

/// Adapts [`Steps`] to [`Work`], which [`Once`](crate::Once) runs: `Once<Postgres, InSteps<Refunds>>`.
#[derive(Clone, Copy, Debug, Default)]
pub struct InSteps<S>(pub S);

/// Implements `Work` for each database separately. With one generic implementation, a type in another crate
/// could implement both this and `DatabaseWork`.
macro_rules! in_steps {
    ($feature:literal, $database:ty) => {
        #[cfg(feature = $feature)]
        impl<S: Steps<$database>> Work<$database> for InSteps<S> {
            const NAME: &'static str = S::NAME;
            const ID_MEMORY: Duration = S::ID_MEMORY;
            type Request = S::Request;
            type Effect = S::Effect;
            type Answer = S::Answer;

            // The engine calls the steps directly, because `CallError` says more than `Failure`. These two are
            // for users' types that wrap this one.
            async fn act(&self, id: &StepId, request: &S::Request) -> Outcome<S::Effect> {
                self.0.act(id, request).await.map_err(CallError::into_failure)
            }

            async fn resolve(&self, id: &StepId, request: &S::Request) -> Outcome<Resolved<S::Effect>> {
                match self.0.resolve(id, request).await {
                    Ok(effect) => Ok(Resolved::Done(effect)),
                    Err(CallError::NotDone { .. }) => Ok(Resolved::NotDone),
                    Err(error) => Err(error.into_failure()),
                }
            }

            fn commit(
                &self,
                tx: &mut Tx<'_, $database>,
                request: &S::Request,
                effect: &S::Effect,
            ) -> impl Future<Output = Outcome<S::Answer>> + Send {
                self.0.settle(tx, request, effect)
            }

            fn is_same_effect(first: &S::Effect, second: &S::Effect) -> bool {
                S::is_same_effect(first, second)
            }

            fn in_steps(work: &Self) -> Option<&dyn DynSteps<$database, S::Request, S::Effect>> {
                Some(&work.0)
            }
        }
    };
}
in_steps!("sqlite", sqlx::Sqlite);
in_steps!("postgres", sqlx::Postgres);

impl<D: OnceDb, S: Steps<D>> DynSteps<D, S::Request, S::Effect> for S {
    fn reserve<'a>(&'a self, tx: &'a mut Tx<'_, D>, request: &'a S::Request) -> BoxFuture<'a, Outcome<()>> {
        Steps::reserve(self, tx, request).boxed()
    }

    fn act<'a>(&'a self, id: &'a StepId, request: &'a S::Request) -> Call<'a, S::Effect> {
        // Within the future, so that a panic before the first `.await` is caught too.
        async move { Steps::act(self, id, request).await }.boxed()
    }

    fn resolve<'a>(&'a self, id: &'a StepId, request: &'a S::Request) -> Call<'a, S::Effect> {
        async move { Steps::resolve(self, id, request).await }.boxed()
    }

    fn undo<'a>(
        &'a self,
        tx: &'a mut Tx<'_, D>,
        request: &'a S::Request,
        reason: &'a str,
    ) -> BoxFuture<'a, Outcome<()>> {
        Steps::undo(self, tx, request, reason).boxed()
    }
}
