//! Creates a set with the full quarantine. The rules are in [`leasehold_proto::membership::first_set`].

use std::time::Duration;

use leasehold_proto::membership::first_set::Goal;

use super::operator::Effect;
use super::saves::Change;
use super::servers::Servers;
use super::{AdminError, Failure, Operator};
use crate::config::ClientBuilder;

/// Creates a set of the builder's endpoints, with the builder's options [`max_ttl`](ClientBuilder::max_ttl),
/// [`failovers`](ClientBuilder::failovers) and [`sets`](ClientBuilder::sets). Clients wait for this.
///
/// The set begins with the full quarantine, also on servers that were declared new. So this is safe after a loss of all data. It
/// returns how long that quarantine lasts, without waiting for it, or `None` if the endpoints already have such a set.
///
/// **Call it only with the clients' current list, namespace and database.** With a list from before a move, or on a spare, it
/// makes a second set, which grants the same leases. So never call it from a start-up script.
///
/// # Errors
/// [`AdminError`] unless every endpoint answers, and its address leads to one server. Also if the namespace has a set in
/// another database. [`AdminError::ListDiffers`] if they have separate sets, a set with other members,
/// or an unfinished move. [`AdminError::OptionsDiffer`] if their set has other options.
pub async fn create_set(builder: &ClientBuilder) -> Result<Option<Duration>, AdminError> {
    Operator::LOG.create(builder).await.map_err(Failure::logged)
}

impl Operator {
    /// See [`create_set`].
    pub async fn create(self, builder: &ClientBuilder) -> Result<Option<Duration>, Failure> {
        let (servers, sets) = (Servers::connect(builder)?, builder.sets);
        let doubts = servers.check_addresses().await?;
        // A promoted replica gives up its primary's record first, as it would for the next client.
        servers.restore_members().await;
        let mut command = servers.first_set(Goal::Create { sets }, sets != 1);
        let is_needed = servers.drive(&mut command).await?;
        if is_needed {
            let others = command.membership().other_sets();
            command.handle_checked(servers.clock.now(), servers.choose_list(sets).await?);
            servers.drive(&mut command).await?;
            if let Some(list) = command.membership().set().and_then(|set| set.list.as_deref()) {
                let created = servers.create_listed(list).await;
                created.map_err(|error| Failure { error, effect: Some(Effect::HasSet) })?;
            }
            // A second application and a slip look the same.
            if !others.is_empty() {
                (self.tell)(&format!(
                    "these servers have other sets: {others}. The new set does not see their leases. If you meant one of those, \
                     correct the database number or the namespace before a client uses the new one"
                ));
            }
        }
        // A snapshot from before may hold an earlier set. A command that was killed may not have saved.
        Change::new(self, &servers).try_to_save(servers.endpoints.len()).await;
        doubts.iter().chain(&servers.warn_of_loss().await).for_each(|warning| (self.tell)(warning));

        let (membership, now) = (command.membership(), servers.clock.now());
        let left_ns =
            membership.quorum().ids().map(|id| membership.quarantined_until(id).ns_since(now)).max();
        Ok(left_ns.filter(|_| is_needed).map(Duration::from_nanos))
    }
}
