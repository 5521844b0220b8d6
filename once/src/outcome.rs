//! How a step ends: its result, or why it has none.

use std::fmt;
use std::time::Duration;

/// The result of a step. The `?` operator converts every error to [`Failure::Unknown`].
pub type Outcome<T> = Result<T, Failure>;

/// Why a step has no result.
#[derive(Debug)]
pub enum Failure {
    /// It is unknown whether the step took effect. The request is continued later. A step in a transaction is
    /// rolled back, and runs again.
    Unknown(Box<dyn std::error::Error + Send + Sync>),
    /// The step did not take effect and never will. The request becomes FAILED permanently, and every
    /// repetition gets this text. Once the outside effect has happened, this counts as unknown.
    Refused(String),
}

impl Failure {
    /// Creates a [`Refused`](Self::Refused) failure: the step did not take effect and never will.
    pub fn refused(reason: impl fmt::Display) -> Self {
        Self::Refused(reason.to_string())
    }

    /// [`Steps::reserve`](crate::Steps::reserve) has to wait for something that may take days, such as the payment that
    /// a refund returns. The step runs again every 15 s. Until it succeeds, the request counts as new, and not as
    /// unresolved. Other steps treat this like any unknown outcome.
    pub fn not_yet(reason: impl fmt::Display) -> Self {
        Self::Unknown(Box::new(NotYet(reason.to_string())))
    }

    pub(crate) fn into_problem(self) -> String {
        match self {
            Self::Unknown(error) => with_causes(&*error),
            Self::Refused(reason) => reason,
        }
    }
}

/// See [`Failure::not_yet`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotYet(String);

/// An error with its causes, unless its text has them already. Operators need them: "error sending request" alone
/// does not tell a timeout from a refused connection.
pub(crate) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.map(ToString::to_string).fold(error.to_string(), |text, cause| {
        if text.contains(&cause) { text } else { format!("{text}: {cause}") }
    })
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Unknown(error.into())
    }
}

/// The outside party's answer about a step that was started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolved<E> {
    /// The step took effect.
    Done(E),
    /// The step did not take effect. It starts again with the same id.
    ///
    /// A call that was sent earlier may still arrive after this answer. The outside party must therefore
    /// deduplicate by id, or refuse the earlier call.
    NotDone,
    /// The outcome is not known yet. The record stays unresolved, and the outside party is asked again.
    Unknown,
}

/// Why an outside call has no result. The `?` operator converts every error to [`CallError::Unknown`].
#[derive(Debug)]
#[non_exhaustive]
pub enum CallError {
    /// The call certainly did nothing: for example, the connection was refused, or the answer was HTTP 429 or
    /// SMTP 451. The step is retried with the same id.
    ///
    /// This is about the call itself. If [`Steps::resolve`](crate::Steps::resolve) cannot ask for its outcome,
    /// the outcome is unknown.
    ///
    /// Such a request only counts as unresolved ten minutes after it arrived.
    NotDone {
        /// The outside party's reason.
        reason: String,
        /// When to call again: between half a second and an hour from now. With `None`, the pause after a call
        /// is as long as the request's age, and at most
        /// [`Settings::look_every_max`](crate::Settings::look_every_max).
        retry_after: Option<Duration>,
    },
    /// The call did nothing and never will, as with a declined card. The request becomes FAILED, and every
    /// repetition is refused, with this text for as long as the request is [kept](crate::Settings::keep).
    Refused(String),
    /// The outside party has accepted the call and decides later. Report the decision with
    /// [`Once::settle`](crate::Once::settle) or [`Once::refuse`](crate::Once::refuse) in the handler of its
    /// webhook. [`Steps::resolve`](crate::Steps::resolve) is also called, less and less often, until the
    /// request is too old for [`Steps::ID_MEMORY`](crate::Steps::ID_MEMORY). From then on, it counts as
    /// [`pending_too_old`](crate::Status::pending_too_old). After three days without a decision, the request also counts
    /// as unresolved.
    Pending,
    /// It is unknown whether the call took effect.
    Unknown(Box<dyn std::error::Error + Send + Sync>),
}

impl CallError {
    /// The call certainly did nothing, and is retried.
    pub fn not_done(reason: impl fmt::Display) -> Self {
        Self::NotDone { reason: reason.to_string(), retry_after: None }
    }

    /// The call certainly did nothing, and is retried after the time that the outside party asked for.
    pub fn retry_after(after: Duration, reason: impl fmt::Display) -> Self {
        Self::NotDone { reason: reason.to_string(), retry_after: Some(after) }
    }

    /// The call did nothing and never will.
    pub fn refused(reason: impl fmt::Display) -> Self {
        Self::Refused(reason.to_string())
    }

    pub(crate) fn into_failure(self) -> Failure {
        match self {
            Self::Refused(reason) => Failure::Refused(reason),
            Self::Unknown(error) => Failure::Unknown(error),
            Self::NotDone { .. } | Self::Pending => format!("{self:?}").into(),
        }
    }
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for CallError {
    fn from(error: E) -> Self {
        Self::Unknown(error.into())
    }
}
