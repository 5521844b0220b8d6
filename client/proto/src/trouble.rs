//! Problems that keep an endpoint from voting, and their remedies.

use std::fmt;
use std::sync::Arc;

/// A problem and its remedy.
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
    /// The server is a node of a cluster, and its function library is too old for that.
    LibraryWithoutClusters,
    /// The function library cannot be loaded, because the server has it already.
    LibraryExists,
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

    /// The kind of a text from the function library. Released libraries never change, and so neither do these words.
    fn of_library(text: &str) -> Self {
        match text.strip_prefix("cluster mode is on") {
            Some(rest) if rest.ends_with("set cluster-enabled no") => Self::LibraryWithoutClusters,
            Some(_) => Self::ClusterNode,
            None => Self::Other,
        }
    }
}

/// What to do about a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// In words.
    Advice(Arc<str>),
    /// A command that somebody must send to the server.
    Command(Arc<str>),
}

/// The advice if nothing answers.
pub const UNANSWERED: &str = "restart the server if it does not answer on its own machine either; if it does, correct its address or the \
     network";

/// Follows the advice to make a set for failovers, for a server without a set. A client's consent changes no set that exists.
pub(crate) const WITHOUT_SET: &str = ", or on new servers `leasehold members new --failovers`. While no server has a set, a \
     client with LEASEHOLD_FAILOVERS=on makes one, which waits 31 s";

impl Trouble {
    /// A problem with advice.
    #[must_use]
    pub fn new(problem: impl Into<Arc<str>>, advice: impl Into<Arc<str>>) -> Self {
        Self { kind: Kind::Other, problem: problem.into(), remedy: Some(Remedy::Advice(advice.into())) }
    }

    /// The same problem, of this kind.
    #[must_use]
    pub fn of_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// The same problem, with other advice.
    #[must_use]
    pub fn with_advice(self, advice: impl Into<Arc<str>>) -> Self {
        Self { remedy: Some(Remedy::Advice(advice.into())), ..self }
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
        Self::new(
            "it is a replica",
            "during a failover, wait; otherwise name its primary, which its INFO shows. REPLICAOF NO ONE makes it a server of its \
             own, but gives two holders if that primary still runs, and is the only server of its set",
        )
        .of_kind(Kind::Replica)
    }

    /// Parses `PROBLEM: REMEDY` from the function library. The problem may contain colons, the remedy may
    /// not. A remedy that begins with a word in capitals is a command.
    #[must_use]
    pub fn from_library(text: &str) -> Self {
        let parts =
            text.rsplit_once(": ").filter(|(problem, remedy)| !problem.is_empty() && !remedy.is_empty());
        let Some((problem, remedy)) = parts else { return text.into() };
        let first = remedy.split(' ').next().unwrap_or_default();
        let is_command = first.len() > 1 && first.bytes().all(|byte| byte.is_ascii_uppercase());
        let remedy = if is_command { Remedy::Command(remedy.into()) } else { Remedy::Advice(remedy.into()) };
        Self { kind: Kind::of_library(text), problem: problem.into(), remedy: Some(remedy) }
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
        f.write_str(&self.problem)?;
        match &self.remedy {
            Some(Remedy::Advice(advice)) => write!(f, "; {advice}"),
            Some(Remedy::Command(command)) => write!(f, "; send it {command}"),
            None => Ok(()),
        }
    }
}
