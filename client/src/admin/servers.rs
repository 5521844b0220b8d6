//! The endpoints that an operator's command talks to.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use leasehold_proto::advice::Reader;
use leasehold_proto::membership::carrier::Carrier;
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::membership::join::{JoinReply, JoinRequest, SetRecord};
use leasehold_proto::membership::{Membership, NextStep};
use leasehold_proto::trouble::Trouble;
use leasehold_proto::{EndpointId, Moment, Space};
use tokio::time::{Instant, timeout_at};

use super::AdminError;
use crate::client::endpoints;
use crate::config::ClientBuilder;
use crate::endpoint::{AdminEndpoint, CallError, Connection};
use crate::system::clock::{self, Clock};
use crate::system::sync::lock;

/// How long to keep trying an endpoint that refuses connections.
const REFUSED_MS_MAX: u32 = 1_000;

/// A member that lost its data is restored after four calls, and a new roster takes some more.
const RESTORE_STEPS_MAX: usize = 16;

/// The endpoints that an operator's command talks to.
#[derive(Clone)]
#[cfg_attr(not(feature = "operators"), allow(dead_code, reason = "the creation of a set needs only a part"))]
pub(super) struct Servers {
    pub(super) endpoints: Vec<Arc<dyn AdminEndpoint>>,
    /// It has no URLs for endpoints in memory.
    pub(super) reader: Arc<Reader>,
    /// The labels of those whose certificates are not verified.
    pub(super) unverified: Vec<String>,
    /// For each endpoint, the options for TLS that `redis-cli` needs.
    pub(super) redis_cli_tls: Vec<String>,
    pub(super) space: Space,
    pub(super) clock: Clock,
    pub(super) timeout_ms: u32,
    pub(super) ttl_ms_max: u32,
    pub(super) failovers: bool,
    /// The list that has this set, if any, and the set's number in it, from 1.
    pub(super) list: Option<SetList>,
    pub(super) number: Option<usize>,
    /// The labels of the endpoints for which this command has waited in vain. It still asks them, but does not wait again.
    pub(super) missed: Arc<Mutex<BTreeSet<String>>>,
}

/// A reply to a request to join, between the moments at which it was sent and answered.
pub(super) type Timed = (Moment, Result<JoinReply, CallError>, Moment);

/// A set, and its endpoints' replies to a look.
#[cfg(feature = "operators")]
pub(super) struct Seen {
    pub(super) servers: Servers,
    pub(super) replies: Vec<Result<JoinReply, CallError>>,
    /// What a client knows after those replies.
    pub(super) membership: Membership,
}

/// A URL's set, and those that it lists.
#[cfg(feature = "operators")]
pub(super) struct Sets {
    pub(super) root: Seen,
    pub(super) listed: Vec<Seen>,
}

impl Servers {
    pub(super) fn connect(builder: &ClientBuilder) -> Result<Self, AdminError> {
        let config = builder.check()?;
        let endpoints = endpoints(builder, &config)?;
        Ok(Self {
            endpoints,
            reader: Arc::clone(&config.reader),
            unverified: config.unverified(),
            redis_cli_tls: config.redis_cli_tls(),
            space: config.space,
            clock: config.clock,
            timeout_ms: config.limits.connect_timeout_ms,
            ttl_ms_max: config.limits.ttl_ms_max,
            failovers: config.failovers,
            list: None,
            number: None,
            missed: Arc::default(),
        })
    }

    /// Connects to each set of a list.
    pub(super) fn of_list(&self, list: &SetList) -> Vec<Self> {
        let sets = (1..).zip(self.endpoints[0].connect_listed(list));
        let any = Self { ttl_ms_max: list.ttl_ms(), list: Some(list.clone()), ..self.clone() };
        sets.map(|(number, endpoints)| Self { endpoints, number: Some(number), ..any.clone() }).collect()
    }

    pub(super) async fn ask_all(&self, request: &JoinRequest) -> Vec<Result<JoinReply, CallError>> {
        join_all(self.endpoints.iter().map(|endpoint| self.ask(endpoint, request))).await
    }

    /// Like [`ask_all`](Self::ask_all), but fails unless every endpoint answers.
    pub(super) async fn tell_all(&self, request: &JoinRequest) -> Result<Vec<JoinReply>, AdminError> {
        let replies = self.endpoints.iter().zip(self.ask_all(request).await);
        replies.map(|(endpoint, reply)| reply.map_err(|error| self.failed(endpoint, &error))).collect()
    }

    pub(super) async fn ask(
        &self,
        endpoint: &Arc<dyn AdminEndpoint>,
        request: &JoinRequest,
    ) -> Result<JoinReply, CallError> {
        self.wait_for(endpoint).await?;
        endpoint.join(request, self.timeout_ms).await
    }

    /// Like [`ask`](Self::ask), between the moments at which the request was sent and answered.
    pub(super) async fn ask_timed(&self, endpoint: &Arc<dyn AdminEndpoint>, request: &JoinRequest) -> Timed {
        let connected = self.wait_for(endpoint).await;
        let sent = self.clock.now();
        let reply = async {
            connected?;
            endpoint.join(request, self.timeout_ms).await
        }
        .await;
        (sent, reply, self.clock.now())
    }

    /// What a new client of these endpoints knows.
    pub(super) fn membership(&self) -> Membership {
        let addresses = self.endpoints.iter().map(|endpoint| endpoint.label().into()).collect();
        Membership::new(addresses, self.ttl_ms_max)
            .creating(self.reader.creates_sets)
            .for_failovers(self.failovers)
            .listed_in(self.list.clone())
            .with_reader(Arc::clone(&self.reader))
    }

    /// Restores members of an existing set, as clients do: returns the membership of a server that lost its
    /// data, brings a new process into the rosters, and lets it catch up. Never creates a set, and does not choose
    /// between two servers with the same data. Returns what a client knows afterwards.
    pub(super) async fn restore_members(&self) -> Membership {
        let mut membership = self.membership();
        self.admit(&mut membership).await;
        self.carry_pages(&membership).await;
        membership
    }

    /// Returns when no process can catch up any further, whether this command or a client has carried the pages.
    async fn carry_pages(&self, membership: &Membership) {
        let (mut carrier, mut calls) = (Carrier::default(), FuturesUnordered::new());
        carrier.follow(membership);
        loop {
            calls.extend(std::iter::from_fn(|| carrier.poll_errand(self.clock.now())).map(|errand| async {
                let reply = self.ask(&self.endpoints[errand.endpoint.index()], &errand.request).await;
                (errand, reply.ok())
            }));
            match (calls.next().await, carrier.poll_timeout()) {
                (Some((errand, reply)), _) => {
                    carrier.handle_reply(self.clock.now(), errand, reply, membership);
                }
                (None, Some(at)) if !carrier.is_stalled() => self.clock.sleep_until(at).await,
                (None, _) => return,
            }
        }
    }

    async fn admit(&self, membership: &mut Membership) {
        let ids: Vec<EndpointId> = membership.quorum().ids().collect();
        let look_at_all = || ids.iter().map(|&id| (id, JoinRequest::Look)).collect();
        let mut calls: Vec<(EndpointId, JoinRequest)> = look_at_all();
        let mut has_looked_again = false;
        for _ in 0..RESTORE_STEPS_MAX {
            let answers = calls.into_iter().map(async |(id, request)| {
                let (sent, reply, received) = self.ask_timed(&self.endpoints[id.index()], &request).await;
                (sent, received, id, request, reply)
            });
            for (sent, received, id, request, reply) in join_all(answers).await {
                membership.handle_wall_clock(received, clock::wall_us());
                match reply {
                    Ok(reply) => membership.handle_join(sent, received, id, request, reply),
                    Err(_) => membership.handle_down(received, id),
                }
            }
            let next = |&id: &EndpointId| match membership.next_step(self.clock.now(), id) {
                NextStep::Join(request) if restores(membership, &ids, &request) => Some((id, request)),
                _ => None,
            };
            calls = ids.iter().filter(|id| membership.answers(**id)).filter_map(next).collect();
            if calls.is_empty() {
                // What the others said before a server lost its data does not count, so ask them once more.
                let is_blank =
                    |&id: &EndpointId| membership.reply(id).is_some_and(|reply| reply.record.is_none());
                if has_looked_again || !ids.iter().any(is_blank) {
                    return;
                }
                has_looked_again = true;
                calls = look_at_all();
            }
        }
    }

    pub(super) fn failed(&self, endpoint: &Arc<dyn AdminEndpoint>, error: &CallError) -> AdminError {
        AdminError::Endpoint { endpoint: endpoint.label().to_owned(), reason: error.worded(&self.reader) }
    }

    /// Waits until the endpoint is connected.
    pub(super) async fn wait_for(&self, endpoint: &Arc<dyn AdminEndpoint>) -> Result<(), CallError> {
        let begun = Instant::now();
        let after = |ms: u32| begun + Duration::from_millis(ms.into());
        let mut connection = endpoint.connection();
        let mut until =
            if lock(&self.missed).contains(endpoint.label()) { begun } else { after(self.timeout_ms) };
        loop {
            let trouble = match &*connection.borrow_and_update() {
                Connection::Up { .. } => {
                    lock(&self.missed).remove(endpoint.label());
                    return Ok(());
                }
                Connection::Down(trouble) => {
                    until = until.min(after(REFUSED_MS_MAX));
                    trouble.clone()
                }
                Connection::Connecting => Trouble::unanswered(),
            };
            if !matches!(timeout_at(until, connection.changed()).await, Ok(Ok(()))) {
                lock(&self.missed).insert(endpoint.label().to_owned());
                return Err(CallError::Unknown(trouble));
            }
        }
    }
}

/// Whether a request only restores a member of an existing set.
fn restores(membership: &Membership, ids: &[EndpointId], request: &JoinRequest) -> bool {
    match request {
        JoinRequest::Return { .. }
        | JoinRequest::Leave { .. }
        | JoinRequest::Look
        | JoinRequest::Locate { .. }
        | JoinRequest::Replace { .. }
        | JoinRequest::Confirm(_) => true,
        // In an ordinary set, a server that answers at another address than its member may be a copy.
        JoinRequest::Propose(roster) => ids.iter().all(|&id| {
            let enters = |reply: &JoinReply| roster.is_entered_by(reply.process);
            !membership.reply(id).is_some_and(enters)
                || membership.is_at_home(id)
                || membership.is_for_failovers()
        }),
        _ => false,
    }
}

pub(super) fn addresses(record: Option<&SetRecord>) -> Vec<String> {
    let members = record.map_or(&[][..], |record| &record.members);
    members.iter().map(|member| member.address.to_string()).collect()
}
