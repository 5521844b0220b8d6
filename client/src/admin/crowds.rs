//! Finds an address that leads to several servers, as a balancer's does. Clients that meet different ones could each get a lease.

use futures::future::join_all;
use leasehold_proto::trouble::Trouble;

use super::AdminError;
use super::servers::Servers;

impl Servers {
    /// For each endpoint, the problem if its address leads to several servers. `Err` if that is not known.
    pub(super) async fn find_crowds(&self) -> Vec<Result<Option<Trouble>, Trouble>> {
        let trouble = |count: usize| {
            Trouble::new(
                format!(
                    "its address leads to {count} different servers, each of which could grant the same lease"
                ),
                "give each server an address of its own, and list those. In Kubernetes, name the pods of a StatefulSet, not their Service",
            )
        };
        let counts = join_all(self.endpoints.iter().map(|endpoint| endpoint.count_servers())).await;
        counts.into_iter().map(|count| count.map(|count| (count > 1).then(|| trouble(count)))).collect()
    }

    /// Refuses an address that leads to several servers. Returns a warning for each of which that is not known.
    pub(super) async fn check_addresses(&self) -> Result<Vec<String>, AdminError> {
        let mut warnings = Vec::new();
        for (endpoint, crowd) in self.endpoints.iter().zip(self.find_crowds().await) {
            let endpoint = endpoint.label().to_owned();
            match crowd {
                Ok(None) => {}
                Ok(Some(trouble)) => {
                    return Err(AdminError::Endpoint { endpoint, reason: trouble.worded(&self.reader) });
                }
                Err(doubt) => warnings.push(format!("{endpoint}: {}", doubt_of(&doubt))),
            }
        }
        Ok(warnings)
    }
}

pub(super) fn doubt_of(trouble: &Trouble) -> String {
    format!("it is not known whether its address leads to only one server: {}", trouble.problem)
}
