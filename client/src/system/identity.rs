//! Identifies holders to people: each client writes its host name, process id and application name to the
//! endpoints on which it holds leases.

use std::env;
use std::ffi::OsStr;
use std::fmt;
use std::path::Path;

use crate::system::os;

/// The longest host or application name, in characters.
const PART_LEN_MAX: usize = 64;

/// A client's description: `HOST PROCESS APPLICATION`.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    application: String,
}

impl Identity {
    /// Describes this process. The default application name is the program's name.
    pub(crate) fn of_this_process(application: Option<&str>) -> Self {
        let program = || {
            let path = env::args_os().next().unwrap_or_default();
            Path::new(&path).file_name().map(OsStr::to_string_lossy).unwrap_or_default().into_owned()
        };
        Self { application: plain(&application.map_or_else(program, str::to_owned)) }
    }

    /// The description. It is computed each time, because the process may have been forked.
    pub(crate) fn text(&self) -> String {
        format!("{} {} {}", host(), std::process::id(), self.application)
    }
}

/// The holder of a lease, as its client describes itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Holder {
    /// The machine's host name.
    pub host: String,
    /// The process id on that machine, or in its container.
    pub process_id: u32,
    /// See [`ClientBuilder::application`](crate::ClientBuilder::application).
    pub application: String,
}

impl Holder {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, ' ');
        let (host, process_id) = (parts.next()?.to_owned(), parts.next()?.parse().ok()?);
        Some(Self { host, process_id, application: parts.next()?.to_owned() })
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}, process {}", self.application, self.host, self.process_id)
    }
}

/// This process in the log: `HOST:PROCESS`.
pub(crate) fn node() -> String {
    format!("{}:{}", host(), std::process::id())
}

fn host() -> String {
    plain(&os::host_name()).replace(' ', "-")
}

/// Limits a text to one short line.
fn plain(text: &str) -> String {
    let text: String =
        text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(PART_LEN_MAX).collect();
    if text.trim().is_empty() { "-".to_owned() } else { text.trim().to_owned() }
}
