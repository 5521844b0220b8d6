//! Identifies holders to people: each client writes its host name, process id and application name to the
//! endpoints on which it holds leases.

use std::env;
use std::ffi::OsStr;
use std::path::Path;

use leasehold_proto::{ClientId, Moment, Space};

/// How long endpoints keep this text, and how often it is rewritten while the client holds leases. The
/// longest lock ends 30 s after the last renewal.
const TTL_MS: u64 = 600_000;
const REFRESH_MS: u64 = 200_000;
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

/// This process in the log: `HOST:PROCESS`.
pub(crate) fn node() -> String {
    format!("{}:{}", host(), std::process::id())
}

fn host() -> String {
    plain(&rustix::system::uname().nodename().to_string_lossy()).replace(' ', "-")
}

/// Limits a text to one short line.
fn plain(text: &str) -> String {
    let text: String =
        text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(PART_LEN_MAX).collect();
    if text.trim().is_empty() { "-".to_owned() } else { text.trim().to_owned() }
}

/// Tracks which endpoints have this client's description.
#[derive(Debug)]
pub(crate) struct Descriptions {
    identity: Identity,
    key: String,
    /// When to write it to each endpoint again.
    due_at: Vec<Moment>,
    earliest: Moment,
}

/// A description to write to an endpoint.
pub(crate) struct Description {
    pub(crate) place: usize,
    pub(crate) key: String,
    pub(crate) text: String,
    pub(crate) ttl_ms: u64,
}

impl Descriptions {
    pub(crate) fn new(identity: Identity, space: &Space, client: ClientId, endpoints: usize) -> Self {
        let never = Moment::default();
        Self { identity, key: space.client_key(client), due_at: vec![never; endpoints], earliest: never }
    }

    /// The descriptions to write, now that a lease is held. If no endpoint needs one, this costs a single
    /// comparison.
    pub(crate) fn poll(&mut self, now: Moment) -> Vec<Description> {
        if now < self.earliest {
            return Vec::new();
        }
        let due = (0..self.due_at.len()).filter(|&place| self.due_at[place] <= now).collect::<Vec<_>>();
        let text = self.identity.text();
        for &place in &due {
            self.due_at[place] = now.plus_ms(REFRESH_MS);
        }
        self.earliest = self.due_at.iter().copied().min().unwrap_or_default();
        let describe =
            |place| Description { place, key: self.key.clone(), text: text.clone(), ttl_ms: TTL_MS };
        due.into_iter().map(describe).collect()
    }

    /// Handles an endpoint that may have lost the description.
    pub(crate) fn forget(&mut self, place: usize) {
        self.due_at[place] = Moment::default();
        self.earliest = Moment::default();
    }
}
