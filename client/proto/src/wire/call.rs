//! Calls to an endpoint, apart from the operations in them: the state of the connection, and why a call has
//! no reply.

use std::fmt;
use std::sync::Arc;

use super::library_texts;
use super::operation::Reply;
use crate::advice::{Action, Check, Reader, RedisCli, Setting};
use crate::remedy;
use crate::trouble::{Kind, Trouble};

/// The state of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Connection {
    /// The client is connecting, for the first time or again. Requests wait until the connection is up or has
    /// failed.
    Connecting,
    /// The last attempt to connect failed, for this reason.
    Down(Trouble),
    /// Connected. A new connection may lead to a different server.
    Up {
        /// The number of this connection, counted from the first one.
        epoch: u64,
    },
}

/// Why a call has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The server does not have the function library, and nothing ran. A request to join loads the library.
    NoLibrary,
    /// This user lacks a permission, and nothing ran.
    Forbidden(Trouble),
    /// The server cannot vote until somebody changes its configuration, and nothing ran.
    Unfit(Trouble),
    /// The server is out of memory, and nothing ran.
    OutOfMemory(Trouble),
    /// The server or the client's queue refused the call for another reason, and nothing ran.
    Refused(Trouble),
    /// The call may have run, or may still run.
    Unknown(Trouble),
}

/// The remedy for a missing permission.
const RULES: &str = "give this user the rules of deploy/leasehold.acl, with your namespace in place of lh";

impl CallError {
    /// The error of a server that refuses a call with this text before it runs.
    #[must_use]
    pub fn refusal(text: &str) -> Self {
        Self::of_server(text).unwrap_or_else(|| Self::Refused(text.into()))
    }

    /// Classifies a server's error, which begins with a code. `None` if the error does not prove that nothing
    /// ran.
    #[must_use]
    pub fn of_server(text: &str) -> Option<Self> {
        if text.contains("Function not found") {
            return Some(Self::NoLibrary);
        }
        if text.contains("unknown command") {
            let command = text.split_once(", with args").map_or(text, |(command, _)| command);
            return Some(Self::Unfit(Trouble::new(
                format!("it refuses a command that leasehold needs ({command})"),
                "use Redis 7.0 or later, and allow it",
            )));
        }
        // The function called a command that this user may not run. Redis 7.0 words this differently from
        // later versions.
        if text.contains("user executing the script") || text.contains("ACL failure in script") {
            let trouble = Trouble::new(format!("this user lacks a permission ({text})"), RULES);
            return Some(Self::Forbidden(trouble.of_kind(Kind::Permission)));
        }
        let parts = text.split_once(' ').filter(|(_, words)| !words.is_empty());
        let (code, words) = parts.unwrap_or((text, text));
        let advice = match code {
            "READONLY" | "MASTERDOWN" => return Some(Self::Unfit(Trouble::replica())),
            "FULL" => return Some(Self::Refused(library_texts::trouble(words))),
            "NOTREADY" => return Some(Self::Unfit(library_texts::trouble(words))),
            "NOPERM" => {
                let trouble = library_texts::trouble(words);
                let remedy = trouble.remedy.or_else(|| Some(RULES.into()));
                return Some(Self::Forbidden(Trouble { kind: Kind::Permission, remedy, ..trouble }));
            }
            "OOM" => {
                let advice = "find out what else is kept there, or raise its maxmemory";
                return Some(Self::OutOfMemory(Trouble::new(text, advice)));
            }
            "WRONGPASS" | "NOAUTH" => {
                let advice = remedy![
                    "correct its user and password: ",
                    Setting::Login,
                    ", or redis://USER:PASSWORD@HOST:PORT; if the server lost its disk, create its users again"
                ];
                return Some(Self::Refused(Trouble::new(text, advice).of_kind(Kind::Login)));
            }
            "LOADING" => "wait until it has read its data",
            "MISCONF" => {
                let advice = remedy!["it cannot write its data: ", Action::RewriteFile(RedisCli::default())];
                return Some(Self::Refused(Trouble::new(text, advice)));
            }
            "BUSY" => {
                "wait for the script that it runs, which may be an application's. SCRIPT KILL or FUNCTION KILL ends one that has not written yet"
            }
            "NOREPLICAS" => {
                "let its replicas reach it, or wait for its failover; if it is meant to have none, set its min-replicas-to-write to 0"
            }
            // The server's text is several paragraphs.
            "DENIED" => {
                return Some(Self::Refused(Trouble::new(
                    "DENIED: it accepts connections from its own machine only (protected mode)",
                    "give every program that uses it a password, and then set that for its default user",
                )));
            }
            "ERR" if words.starts_with("Library ") && words.ends_with(" already exists") => {
                return Some(Self::Refused(Trouble::from(text).of_kind(Kind::LibraryExists)));
            }
            "ERR" if words.starts_with("AUTH <password> called without") => {
                let advice = "leave this client's password out, or name its user too";
                let trouble = Trouble::new("its default user has no password", advice);
                return Some(Self::Refused(trouble.of_kind(Kind::Login)));
            }
            "ERR"
                if words.starts_with("DB index is out of range")
                    || words.starts_with("SELECT is not allowed") =>
            {
                let advice = "correct the database number in its URL; every server has number 0";
                return Some(Self::Refused(Trouble::new(text, advice).of_kind(Kind::Database)));
            }
            "ERR" if words.starts_with("max number of clients") => {
                "find out who keeps connections to it open, or raise its maxclients"
            }
            _ => return None,
        };
        Some(Self::Refused(Trouble::new(text, advice)))
    }

    /// Whether no reply has arrived. After any other error the connection works, and a new one would not help.
    #[must_use]
    pub fn is_silence(&self) -> bool {
        matches!(self, Self::Unknown(trouble) if trouble.kind != Kind::Unexpected)
    }

    /// The reply that each operation in the call gets.
    #[must_use]
    pub fn reply(&self, reader: &Reader) -> Reply {
        match self {
            Self::Unknown(trouble) => Reply::Unknown(Arc::clone(&trouble.problem)),
            _ => Reply::Refused(self.worded(reader).into()),
        }
    }

    /// The problem and its remedy, in this reader's words.
    #[must_use]
    pub fn worded(&self, reader: &Reader) -> String {
        self.trouble().worded(reader)
    }

    /// The problem and its remedy.
    #[must_use]
    pub fn trouble(&self) -> Trouble {
        match self {
            Self::NoLibrary => {
                Trouble::new("it has no function library", remedy!["run ", Check::Doctor, ", which loads it"])
            }
            Self::Forbidden(trouble)
            | Self::Unfit(trouble)
            | Self::OutOfMemory(trouble)
            | Self::Refused(trouble)
            | Self::Unknown(trouble) => trouble.clone(),
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.trouble().fmt(f)
    }
}
