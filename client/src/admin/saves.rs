//! Makes servers save their data, so that a restart cannot bring an earlier set back.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::advice::Remedy;
use leasehold_proto::remedy;
use leasehold_proto::trouble::{Kind, Trouble};
use tokio::time::timeout;

use super::operator::Effect;
use super::servers::Servers;
use super::{AdminError, Operator};
use crate::endpoint::{AdminEndpoint, CallError, Saved};

/// After how long a save says that it is still running.
const LONG_SAVE: Duration = Duration::from_secs(3);

/// One command's change of a set.
pub(super) struct Change<'a> {
    pub(super) tell: fn(&str),
    pub(super) servers: &'a Servers,
    /// Whether the command fails if a server cannot save its data. Otherwise it only tries.
    pub(super) must_save: bool,
    /// What else to do about the server with this label, if the command fails because that may not save.
    pub(super) way_out: fn(&str) -> Remedy,
    /// What a failure would leave behind by now.
    pub(super) effect: Option<Effect>,
    /// The notes that were told, because a move saves several times, and may start over.
    told: BTreeSet<String>,
    /// The servers of which it was told that they restart empty.
    unsaved: BTreeSet<String>,
}

impl<'a> Change<'a> {
    pub(super) const fn new(operator: Operator, servers: &'a Servers) -> Self {
        Self {
            tell: operator.tell,
            servers,
            must_save: true,
            way_out: |_| Remedy::default(),
            effect: None,
            told: BTreeSet::new(),
            unsaved: BTreeSet::new(),
        }
    }

    /// Makes so many of the first endpoints save their data, and only tells of a failure.
    pub(super) async fn try_to_save(&mut self, endpoints: usize) {
        self.must_save = false;
        drop(self.save(&Vec::from_iter(0..endpoints)).await);
    }

    /// Makes these endpoints save their data, side by side: nothing is granted meanwhile.
    pub(super) async fn save(&mut self, places: &[usize]) -> Result<(), AdminError> {
        let (servers, tell) = (self.servers, self.tell);
        let save = async |endpoint: &Arc<dyn AdminEndpoint>| {
            let mut saving = pin!(endpoint.save(servers.timeout_ms));
            if let Ok(outcome) = timeout(LONG_SAVE, &mut saving).await {
                return outcome;
            }
            tell(&format!("waiting until the disk and the replicas of {} have its data", endpoint.label()));
            saving.await
        };
        let endpoints = places.iter().map(|&place| &servers.endpoints[place]);
        let (mut failure, mut unsaved) = (None, Vec::new());
        for (endpoint, outcome) in endpoints.clone().zip(join_all(endpoints.map(save)).await) {
            let label = endpoint.label();
            let note = match outcome {
                Ok(Saved::AsConfigured) => continue,
                Ok(Saved::Nothing) => {
                    unsaved.push(label);
                    continue;
                }
                Ok(Saved::InDoubt) => format!(
                    "{label} has saved a snapshot, because an older one may hold the old set. A restart loads it, with any keys \
                     that were deleted since; if the server is meant to restart empty, delete that file"
                ),
                Err(CallError::Forbidden(trouble)) if self.must_save => {
                    let remedy = remedy![trouble.remedy.clone().unwrap_or_default(), (self.way_out)(label)];
                    failure.get_or_insert_with(|| {
                        servers.failed(endpoint, &CallError::Forbidden(trouble.with_advice(remedy)))
                    });
                    continue;
                }
                Err(error) if self.must_save => {
                    if error.trouble().kind == Kind::RefusesWrites {
                        self.effect.get_or_insert(Effect::Unsaved);
                    }
                    failure.get_or_insert_with(|| servers.failed(endpoint, &error));
                    continue;
                }
                // The command goes on, so only the save is missing.
                Err(CallError::Forbidden(Trouble { problem, .. })) => {
                    format!(
                        "the data of {label} was not saved: {problem}; send it that command as an administrator"
                    )
                }
                Err(error) => format!("the data of {label} was not saved: {}", error.worded(&servers.reader)),
            };
            self.tell_once(&note);
        }
        unsaved.retain(|label| self.unsaved.insert((*label).to_owned()));
        if !unsaved.is_empty() {
            (self.tell)(&format!(
                "{} saved nothing, because no data seems to be kept on disk there. If an append-only file was switched off at run \
                 time, switch it off in the configuration file too: a restart would bring an earlier set back, which can give two holders",
                unsaved.join(", ")
            ));
        }
        failure.map_or(Ok(()), Err)
    }

    pub(super) fn tell_once(&mut self, note: &str) {
        if self.told.insert(note.to_owned()) {
            (self.tell)(note);
        }
    }
}
