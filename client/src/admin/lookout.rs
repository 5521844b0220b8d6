//! The connections of a command that asks about leases. A majority can answer that, so a lost server hardly delays it.

use std::sync::Mutex;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::trouble::Trouble;
use tokio::sync::SetOnce;
use tokio::time::{Instant, timeout};

use super::AdminError;
use super::servers::{Seen, Servers, Sets, Timed};
use crate::config::ClientBuilder;
use crate::endpoint::{AdminEndpoint, CallError, Connection};
use crate::system::sync::lock;

/// How much longer than a majority the other endpoints may take at least, unless they have been missed before.
const PATIENCE: Duration = Duration::from_secs(1);

/// Keeps its connections from one question to the next, and remembers which endpoints were missing. No promise of stability.
#[expect(missing_debug_implementations, reason = "it has only connections")]
pub struct Lookout {
    root: Servers,
    /// The sets of the last list that was seen.
    listed: Vec<Servers>,
}

impl Lookout {
    /// Starts to connect. Must be called on a runtime.
    ///
    /// # Errors
    /// [`AdminError::Config`].
    pub fn connect(builder: &ClientBuilder) -> Result<Self, AdminError> {
        Ok(Self { root: Servers::connect(builder)?, listed: Vec::new() })
    }

    /// Looks at the URL's set, and then at each set that it lists.
    pub(super) async fn look(&mut self) -> Sets {
        let root = self.root.clone().look_at_majority().await;
        let list = self.root.list_in(root.replies.iter());
        if list.as_deref() != self.listed.first().and_then(|set| set.list.as_ref()) {
            self.listed = list.map(|list| self.root.of_list(&list)).unwrap_or_default();
        }
        Sets { root, listed: join_all(self.listed.iter().cloned().map(Servers::look_at_majority)).await }
    }
}

impl Servers {
    async fn look_at_majority(self) -> Seen {
        let (begun, voting, majority_took) = (Instant::now(), Mutex::new(0), SetOnce::new());
        let count = |reply: &JoinReply| {
            let Some(record) =
                reply.record.as_ref().filter(|_| reply.voter.is_some() && reply.quarantine.is_none())
            else {
                return;
            };
            let mut voting = lock(&voting);
            *voting += 1;
            if *voting > record.members.len().max(self.endpoints.len()) / 2 {
                // The first time stays.
                let _ = majority_took.set(begun.elapsed());
            }
        };
        let look = async |place: usize| {
            let endpoint = &*self.endpoints[place];
            let was_missed = lock(&self.missed).contains(endpoint.label());
            let give_up = async {
                let took = *majority_took.wait().await;
                until_down(endpoint, if was_missed { took } else { took.max(PATIENCE) }).await
            };
            tokio::select! {
                biased;
                look = self.look_at(place) => {
                    look.1.iter().for_each(count);
                    look
                }
                trouble = give_up => {
                    lock(&self.missed).insert(endpoint.label().to_owned());
                    (self.clock.now(), Err(CallError::Unknown(trouble)), self.clock.now())
                }
            }
        };
        let looks = join_all((0..self.endpoints.len()).map(look)).await;
        self.after_looks(looks)
    }

    async fn look_at(&self, place: usize) -> Timed {
        let endpoint = &self.endpoints[place];
        let connected = self.wait_for(endpoint).await;
        let now = self.clock.now();
        match (connected, endpoint.take_first_look()) {
            (Err(error), _) => (now, Err(error), now),
            (Ok(()), Some(reply)) => (now.minus_ns(reply.early_ns), Ok(reply), now),
            (Ok(()), None) => self.ask_timed(endpoint, &JoinRequest::Look).await,
        }
    }
}

/// Returns why an endpoint has not answered, after this time or as soon as a dial has failed.
async fn until_down(endpoint: &dyn AdminEndpoint, patience: Duration) -> Trouble {
    let mut connection = endpoint.connection();
    drop(timeout(patience, connection.wait_for(|state| matches!(state, Connection::Down(_)))).await);
    match &*connection.borrow() {
        Connection::Down(trouble) => trouble.clone(),
        _ => Trouble::unanswered(),
    }
}
