//! The command that gives one member's place to an empty server at another address. It ends no lease.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::EndpointId;
use leasehold_proto::advice::{Check, Reader, join_urls};
use leasehold_proto::membership::address::is_same;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::membership::replacement::{Refusal, Replacement};
use leasehold_proto::remedy;
use leasehold_proto::trouble::{Kind, Trouble};

use super::operator::Effect;
use super::saves::Change;
use super::servers::{Seen, Servers};
use super::{AdminError, EndpointReport, Failure, Operator};
use crate::config::{ClientBuilder, settings};
use crate::endpoint::CallError;

/// How often the new server is given its place, and the pause in between. A client may be doing the same.
const RESTORES_MAX: u32 = 24;
const RESTORE_PAUSE: Duration = Duration::from_millis(250);

/// A replacement that has ended. No promise of stability.
#[derive(Clone, Debug)]
pub struct Replaced {
    /// The new server. It may still be in quarantine.
    pub newcomer: EndpointReport,
    /// The URLs of all members, without passwords.
    pub list: String,
    /// Whether the old server has answered, and has left the set.
    pub has_old_left: bool,
    /// Words remedies for the new list.
    pub reader: Arc<Reader>,
}

impl Operator {
    /// Gives the place of the member at the address `old` to the empty server with the URL `new`. The builder must list all other
    /// members, and may list those two. No lease ends. The command may be repeated, after a failure and after success.
    ///
    /// # Errors
    /// [`AdminError::Endpoint`] in a cluster, in a set of one, if another member is missing or cannot save its data, and if the
    /// new server is not empty or not fit.
    pub async fn replace(self, builder: &ClientBuilder, old: &str, new: &str) -> Result<Replaced, Failure> {
        // Messages repeat the address, and a URL may have a password.
        if old.contains("://") || old.contains('@') {
            let reason =
                remedy!["it needs an address such as HOST:PORT, not a URL; ", Check::Show, " prints those"];
            let reason = settings::reader(builder).word(&reason);
            return Err(AdminError::Endpoint { endpoint: "OLD".to_owned(), reason }.into());
        }
        let (servers, newcomer) = Servers::connect(builder)?.with(builder, new)?;
        let seen = servers.look().await;
        let plan =
            seen.membership.plan_replacement(old, newcomer).map_err(|refusal| seen.refuse(&refusal))?;
        let survivors = Vec::from_iter(plan.survivors.iter().map(|id| id.index()));
        let members = seen.servers.only(&[&survivors[..], &[newcomer.index()]].concat());

        let mut change = Change::new(self, &members);
        change.effect = plan.has_begun.then_some(Effect::Replacing);
        let outcome = async {
            change.tell_survivors(&plan).await?;
            let (newcomer, has_old_left) =
                tokio::join!(members.restore_newcomer(&plan), seen.dismiss(builder, old, &plan));
            Ok((newcomer?, has_old_left))
        };
        let outcome = outcome.await;
        let (newcomer, has_old_left) = outcome.map_err(|error| Failure { error, effect: change.effect })?;
        // Without its record, the new server would have to be restored again after a restart.
        change.must_save = false;
        drop(change.save(&[survivors.len()]).await);

        let neighbours = seen.servers.only(&survivors).find_neighbours(Some(&members), &[]).await;
        neighbours.after_replacement(old).for_each(|note| (self.tell)(&note));
        Ok(Replaced {
            newcomer,
            list: join_urls(&members.reader.urls),
            has_old_left,
            reader: Arc::clone(&members.reader),
        })
    }
}

impl Change<'_> {
    /// Tells all endpoints but the last, which is the new server. They save their data, so that no restart brings the old member back.
    async fn tell_survivors(&mut self, plan: &Replacement) -> Result<(), AdminError> {
        let (servers, places) = (self.servers, Vec::from_iter(0..plan.survivors.len()));
        // A new process does not trust the record of a set for failovers, and managed services may not offer to save.
        self.must_save = !plan.record.failovers;
        // The first save only shows whether the servers can.
        if self.must_save && !plan.has_begun {
            self.save(&places).await?;
        }
        self.effect = Some(Effect::Replacing);
        let tell = async |&place: &usize| {
            let endpoint = &servers.endpoints[place];
            let reply =
                servers.tell_of(plan, place).await.map_err(|error| servers.failed(endpoint, &error))?;
            if plan.is_known_to(&reply) { Ok(()) } else { Err(changed(endpoint.label())) }
        };
        join_all(places.iter().map(tell)).await.into_iter().collect::<Result<(), _>>()?;
        self.save(&places).await
    }
}

fn changed(label: &str) -> AdminError {
    let reason = "its set has changed meanwhile; make sure that nobody else changes it".to_owned();
    AdminError::Endpoint { endpoint: label.to_owned(), reason }
}

impl Seen {
    /// The error for a refusal. Why a server gave no reply says more than that it gave none.
    fn refuse(&self, Refusal { address, trouble }: &Refusal) -> AdminError {
        let mut replies = self.servers.endpoints.iter().zip(&self.replies);
        let cause = replies
            .find(|(endpoint, _)| is_same(endpoint.label(), address))
            .and_then(|(_, reply)| reply.as_ref().err());
        let trouble = match cause.map(CallError::trouble).filter(|_| trouble.kind == Kind::Unanswered) {
            Some(cause) if matches!(cause.kind, Kind::Absent | Kind::Unanswered) => Trouble {
                problem: format!("{} ({})", trouble.problem, cause.problem).into(),
                ..trouble.clone()
            },
            Some(cause) => cause,
            None => trouble.clone(),
        };
        AdminError::Endpoint { endpoint: address.to_string(), reason: trouble.worded(&self.servers.reader) }
    }

    /// Tells the old server, which leaves the set at that news. Returns whether it has answered, and is outside the set.
    async fn dismiss(&self, builder: &ClientBuilder, old: &str, plan: &Replacement) -> bool {
        let url = self.membership.url_at(old, plan.survivors[0]);
        let found =
            self.servers.clone().with(builder, &url).ok().filter(|_| !is_same(old, &plan.member.address));
        let Some((servers, place)) = found.map(|(servers, id)| (servers, id.index())) else { return false };
        let has_left = servers.tell_of(plan, place).await.is_ok_and(|reply| reply.record.is_none());
        if has_left {
            // Clients make it leave again if a restart brings its record back.
            drop(servers.endpoints[place].save(servers.timeout_ms).await);
        }
        has_left
    }
}

impl Servers {
    /// Adds the server with this URL, unless it is listed. Returns its id too.
    fn with(mut self, builder: &ClientBuilder, url: &str) -> Result<(Self, EndpointId), AdminError> {
        let added = Self::connect(&builder.beside(std::iter::once(url)))?;
        let label = added.endpoints[0].label();
        if added.space != self.space {
            let database = self.space.database;
            let reason =
                format!("the set is in database {database}: put /{database} at the end of this server's URL");
            return Err(AdminError::Endpoint { endpoint: label.to_owned(), reason });
        }
        let listed = self.endpoints.iter().position(|listed| is_same(listed.label(), label));
        let Some(id) = EndpointId::from_index(listed.unwrap_or(self.endpoints.len())) else {
            let reason = "the list has no room for it: leave the old server out of --endpoints".to_owned();
            return Err(AdminError::Endpoint { endpoint: label.to_owned(), reason });
        };
        if listed.is_none() {
            self.endpoints.push(Arc::clone(&added.endpoints[0]));
            self.redis_cli_tls.extend(added.redis_cli_tls.first().cloned());
            Arc::make_mut(&mut self.reader).urls.extend(added.reader.urls.first().cloned());
        }
        Ok((self, id))
    }

    /// The endpoints with these indexes.
    fn only(&self, places: &[usize]) -> Self {
        fn pick<T: Clone>(all: &[T], places: &[usize]) -> Vec<T> {
            places.iter().filter_map(|&place| all.get(place).cloned()).collect()
        }
        Self {
            endpoints: pick(&self.endpoints, places),
            redis_cli_tls: pick(&self.redis_cli_tls, places),
            reader: Arc::new(Reader { urls: pick(&self.reader.urls, places), ..Reader::clone(&self.reader) }),
            ..self.clone()
        }
    }

    /// Tells an endpoint of the replacement, unless it knows.
    async fn tell_of(&self, plan: &Replacement, place: usize) -> Result<JoinReply, CallError> {
        let reply = self.ask(&self.endpoints[place], &JoinRequest::Look).await?;
        match plan.request_for(&reply) {
            Some(request) => self.ask(&self.endpoints[place], &request).await,
            None => Ok(reply),
        }
    }

    /// Gives the last endpoint its place, and lets it catch up if it can.
    async fn restore_newcomer(&self, plan: &Replacement) -> Result<EndpointReport, AdminError> {
        let place = self.endpoints.len() - 1;
        let (mut was_counted, mut reason) = (false, None);
        for _ in 0..RESTORES_MAX {
            self.restore_members().await;
            let seen = self.clone().look().await;
            let report = seen.reports().swap_remove(place);
            if seen.membership.set().is_some_and(|set| !set.members.contains(&plan.member)) {
                return Err(changed(&report.endpoint));
            }
            let is_counted = seen.membership.undisputed().iter().any(|id| id.index() == place);
            // If a client has confirmed it a moment ago, nobody may have carried its pages yet.
            if is_counted && (report.votes || was_counted) {
                return Ok(report);
            }
            if let Some((endpoint, Err(error))) =
                self.endpoints.iter().zip(&seen.replies).find(|(_, reply)| reply.is_err())
            {
                return Err(self.failed(endpoint, error));
            }
            (was_counted, reason) = (is_counted, report.reason);
            tokio::time::sleep(RESTORE_PAUSE).await;
        }
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        let reason =
            remedy![format!("it has not got its place{reason}. "), Check::Doctor, " says what it lacks"];
        Err(AdminError::Endpoint {
            endpoint: self.endpoints[place].label().to_owned(),
            reason: self.reader.word(&reason),
        })
    }
}
