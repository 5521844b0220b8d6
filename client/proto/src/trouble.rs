//! Problems that keep an endpoint from voting, and their remedies.

use std::fmt;
use std::sync::Arc;

use crate::advice::{Action, Reader, Remedy};
use crate::remedy;

/// A problem and its remedy. `Display` words it for a reader of whom nothing is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// What code may decide by. The texts are for people, and may change.
    pub kind: Kind,
    /// What is wrong.
    pub problem: Arc<str>,
    /// What to do, if that is known.
    pub remedy: Option<Remedy>,
}

/// The problems that some code treats apart from the others. A server's text gets its kind where it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Nothing answered in time.
    Unanswered,
    /// The same, but the server has answered lately.
    Slow,
    /// The server answered, with an error or a reply that the client does not know.
    Unexpected,
    /// The server is a replica.
    Replica,
    /// The server has a replica.
    HasReplica,
    /// A Sentinel is failing the server over, or may be.
    FailingOver,
    /// No process listens at the address, or one that is not the Sentinel that was meant.
    Absent,
    /// The name service knows no address of the host.
    UnknownHost,
    /// The server refuses the user or the password.
    Login,
    /// The user lacks a permission.
    Permission,
    /// One side refuses the other's certificate.
    Certificate,
    /// The server has no database with the URL's number.
    Database,
    /// The server is a node of a cluster, and the URL is that of a single server.
    ClusterNode,
    /// The function library cannot be loaded, because the server has it already.
    LibraryExists,
    /// A save that this client asked for has failed, and the server refuses all writes until one succeeds.
    RefusesWrites,
    /// Any other problem.
    Other,
}

impl Kind {
    /// Whether the problem lasts until somebody changes a setting.
    #[must_use]
    pub const fn is_misconfiguration(self) -> bool {
        self.is_denial() || matches!(self, Self::UnknownHost | Self::ClusterNode)
    }

    /// Whether the server answers, and a password, a right, a certificate or the database is refused.
    #[must_use]
    pub const fn is_denial(self) -> bool {
        matches!(self, Self::Login | Self::Permission | Self::Certificate | Self::Database)
    }
}

/// The advice if nothing answers.
pub const UNANSWERED: &str = "restart the server if it does not answer on its own machine either, which loses the data that it has not saved; if \
     it does, correct its address or the network";

impl Trouble {
    /// A problem with advice.
    #[must_use]
    pub fn new(problem: impl Into<Arc<str>>, advice: impl Into<Remedy>) -> Self {
        Self { kind: Kind::Other, problem: problem.into(), remedy: Some(advice.into()) }
    }

    /// The same problem, of this kind.
    #[must_use]
    pub fn of_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// The same problem, with other advice.
    #[must_use]
    pub fn with_advice(self, advice: impl Into<Remedy>) -> Self {
        Self { remedy: Some(advice.into()), ..self }
    }

    /// A timeout. The server may hang, and its machine or the network may be down.
    #[must_use]
    pub fn unanswered() -> Self {
        Self::new("no answer in time", UNANSWERED).of_kind(Kind::Unanswered)
    }

    /// A timeout of a server that has answered lately. A restart would only add a quarantine to its overload.
    #[must_use]
    pub fn slow() -> Self {
        let advice = "see what takes its processor time (SLOWLOG GET, INFO commandstats), and whether a quota limits it";
        Self::new("no answer in time, although it has answered lately", advice).of_kind(Kind::Slow)
    }

    /// A server that is a replica. During a failover, that passes by itself.
    #[must_use]
    pub fn replica() -> Self {
        let advice = "during a failover, wait; otherwise name its primary, which its INFO shows. ";
        Self::new("it is a replica", remedy![advice, Action::PromoteReplica]).of_kind(Kind::Replica)
    }

    /// The problem, followed by its remedy.
    #[must_use]
    pub fn message(&self) -> Remedy {
        let remedy = self.remedy.iter().map(|remedy| remedy!["; ", remedy.clone()]);
        remedy.fold(Arc::clone(&self.problem).into(), |problem, remedy| problem + remedy)
    }

    /// The problem and its remedy, in this reader's words.
    #[must_use]
    pub fn worded(&self, reader: &Reader) -> String {
        reader.word(&self.message())
    }
}

/// A problem without a known remedy.
impl From<&str> for Trouble {
    fn from(problem: &str) -> Self {
        Self { kind: Kind::Other, problem: problem.into(), remedy: None }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message().fmt(f)
    }
}
