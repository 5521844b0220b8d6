//! Asks who holds a lease, on the client's open connections.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use leasehold_proto::wire::lock_record::{LockRecord, possible_holders};
use leasehold_proto::{FencingToken, LeaseName};
use tokio::time::sleep;

use crate::client::Client;
use crate::error::{EndpointReason, EndpointReasons, HolderError};
use crate::runtime::set::Set;
use crate::system::identity::Holder;

/// A client describes itself just after its first grant. How long to wait for that before each further read.
const DESCRIPTION_PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(50)];

/// Who held a lease when [`Client::holder`] asked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseHolder {
    /// The holder's application, host and process. `None` if the endpoints have no description of it, or disagree while
    /// others do not answer.
    pub client: Option<Holder>,
    /// The holder's token. `None` in that last case, or if only grace locks are left, which contain none.
    pub fencing_token: Option<FencingToken>,
}

impl Client {
    /// Asks who holds the lease `name`, or leads the election `name`. `None` if nobody does. It usually takes one
    /// round trip on the open connections, and changes nothing.
    ///
    /// **The answer is a hint,** for a status page or to forward a request. The lease may have changed hands since, and
    /// a holder that has crashed is named until its TTL has passed. Never decide by it that you may write.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// match locks.holder("relay").await? {
    ///     Some(leader) => println!("{leader}"), // relay on web-2, process 4711, token 1798266000000000
    ///     None => println!("nobody leads"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`HolderError::NoQuorum`] if no majority of endpoints answers within the request timeout. A client that is
    /// still making its first connections waits for them, up to the connect timeout.
    pub async fn holder(&self, name: impl AsRef<str>) -> Result<Option<LeaseHolder>, HolderError> {
        if self.router.common.is_forked() {
            return Err(HolderError::Forked);
        }
        let name = LeaseName::from_text(name.as_ref())?;
        let mut pauses = DESCRIPTION_PAUSES.into_iter();
        loop {
            let set = self.router.route(&name);
            let mut holder = read_holder(&set, &name).await;
            // A new client learns of a list with the first answers.
            if let Some(set) = Some(self.router.route(&name)).filter(|now| !Arc::ptr_eq(now, &set)) {
                holder = read_holder(&set, &name).await;
            }
            match (holder?, pauses.next()) {
                (Some(LeaseHolder { client: None, .. }), Some(pause)) => sleep(pause).await,
                (holder, _) => return Ok(holder),
            }
        }
    }
}

/// Asks all endpoints, and returns as soon as the others cannot change the answer.
pub(crate) async fn read_holder(set: &Set, name: &LeaseName) -> Result<Option<LeaseHolder>, HolderError> {
    let (endpoints, mut majority) = (set.status(), set.majority());
    let mut records = vec![None; endpoints.len()];
    let mut reasons = Vec::new();
    let mut replies = set.show(name);
    while let Some((place, reply)) = replies.next().await {
        match reply {
            Ok(record) => records[place] = Some(record),
            Err(reason) => reasons.push((place, reason)),
        }
        // A new client learns the size of its set with the first answers.
        majority = set.majority();
        let is_agreed =
            possible_holders(&records, majority).first().is_none_or(|(_, at)| at.len() >= majority);
        if is_agreed && records.iter().flatten().count() >= majority {
            break;
        }
    }
    if records.iter().flatten().count() >= majority {
        return Ok(LeaseHolder::of(&records, majority));
    }
    reasons.sort_unstable_by_key(|(place, _)| *place);
    let reason = |(place, reason): (usize, _)| EndpointReason::new(&endpoints[place].label, reason);
    let endpoints = EndpointReasons(reasons.into_iter().map(reason).collect());
    Err(HolderError::NoQuorum { name: name.to_string(), endpoints })
}

impl LeaseHolder {
    fn of(records: &[Option<LockRecord>], majority: usize) -> Option<Self> {
        let owner = match possible_holders(records, majority)[..] {
            [] => return None,
            [(owner, _)] => owner,
            // A waiter's lock on one endpoint looks like the holder's on another.
            _ => return Some(Self { client: None, fencing_token: None }),
        };
        let owned = || records.iter().flatten().filter(|record| record.owner() == Some(owner));
        Some(Self {
            client: owned().find_map(|record| Holder::parse(record.client.as_ref()?)),
            fencing_token: owned().filter_map(|record| Some(record.lock?.fence)).max(),
        })
    }
}

impl fmt::Display for LeaseHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.client {
            Some(client) => client.fmt(f)?,
            None => f.write_str("an unknown client")?,
        }
        self.fencing_token.map_or(Ok(()), |token| write!(f, ", token {token}"))
    }
}
