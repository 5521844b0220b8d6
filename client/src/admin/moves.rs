//! The commands that replace a set. Each ends all leases, and makes the last starts of scheduled jobs unknown.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::advice::{Action, Remedy};
use leasehold_proto::membership::address::{SLOT, is_found, is_same};
use leasehold_proto::membership::join::{JoinReply, JoinRequest, Member, SetId, SetRecord};
use leasehold_proto::membership::set_move::{MoveError, SetMove, Step};
use leasehold_proto::remedy;

use super::neighbours::Neighbours;
use super::operator::Effect;
use super::saves::Change;
use super::servers::{Servers, addresses};
use super::{AdminError, Failure, Operator};
use crate::config::ClientBuilder;

/// What a command costs.
const MAY_FORGET: &str = "all leases end, and a scheduled job may be skipped in its next interval, because its records are not carried over";
const MAY_MISS: &str = "all leases end, and a scheduled job may be skipped in its next interval, because too few old members can tell its records; those that they have are carried over";
const MAY_SKIP: &str = "all leases end, and a scheduled job that is due within one interval is skipped";

impl Operator {
    /// Moves a set from the endpoints of one builder to those of another. This replaces, adds or removes
    /// endpoints, or changes the longest TTL. Endpoints may be in both lists. `gone` names members of the old set
    /// that will never answer again, as `members show` shows them.
    ///
    /// All leases end. No lease is granted until the longest TTL of both sets has passed, or 30 s unless a majority of the old
    /// set answers. This function returns that time. Clients need the new list only if their old one does not contain a majority of the new
    /// members. The records of scheduled jobs are carried over, except with several sets. The last start of a job without a record, or
    /// of one that is nearly due, becomes [unknown](crate::LeaseRequest::on_unknown).
    ///
    /// A move between different lists that has ended may be repeated: the new endpoints keep their set, and no lease ends. The
    /// result is then the rest of its quarantine.
    ///
    /// Names stay [spread](Self::spread) over as many sets, with TTLs of up to 20 s, as far as the new endpoints' cluster has fit primaries.
    ///
    /// # Errors
    /// [`AdminError::Move`] unless every new endpoint answers, and every old one that is not `gone`. Without
    /// [`auto_create`](ClientBuilder::auto_create), also if most members outside a cluster are empty, or no old endpoint
    /// has a set, unless most are `gone`. After an
    /// error, endpoints may not vote until the command has been run again and succeeds. [`AdminError::Endpoint`] if the new
    /// members' clocks are so far behind that tokens would fall, or so far apart that no majority would vote. Also if a server is in both
    /// lists with different namespaces or databases.
    pub async fn move_set(
        self,
        from: &ClientBuilder,
        to: &ClientBuilder,
        gone: &[String],
    ) -> Result<Duration, Failure> {
        let (old, new) = (Servers::connect(from)?, Servers::connect(to)?);
        check_same_nodes(&old, &new)?;
        check_same_space(&old, &new)?;
        let mut neighbours = old.find_neighbours(Some(&new), &[]).await;
        let is_old = |label: &str| old.endpoints.iter().any(|other| is_same(other.label(), label));
        gone.iter().filter(|label| !is_old(label)).for_each(|label| neighbours.miss(label));
        neighbours.warning().into_iter().chain(neighbours.repetition()).for_each(|note| (self.tell)(&note));
        let sets = new.choose_sets_like(&old, self.tell).await;
        let (origins, targets) = (old.origins().await, new.clone());
        let doubts_empty = !old.reader.creates_sets;
        let old_list = old.endpoints.iter().map(|endpoint| endpoint.label().into()).collect();
        let is_new = |label: &str| new.endpoints.iter().any(|other| is_same(other.label(), label));
        let left: Vec<_> = old.endpoints.into_iter().filter(|endpoint| !is_new(endpoint.label())).collect();
        let labels = left.iter().map(|endpoint| endpoint.label()).chain(gone.iter().map(String::as_str));
        let removal = after_removal(&labels.filter(|label| !is_new(label)).collect(), &neighbours);

        let replacement = (!gone.is_empty()).then(|| {
            let off = format!(
                "keep any former servers of {} off: with their data, they could grant the same leases again",
                gone.join(", ")
            );
            new.reader.word(&remedy![off, ". If you need one of them, first ", Action::Retire])
        });

        let members = new.endpoints.len();
        let servers = Servers { endpoints: new.endpoints.iter().cloned().chain(left).collect(), ..new };
        let listed = servers.endpoints.iter().enumerate();
        let listed = listed.map(|(place, endpoint)| (endpoint.label().into(), place < members)).collect();
        let gone = gone.iter().map(|address| address.as_str().into()).collect();
        let command = SetMove::new(SetId::new(rand::random()), servers.ttl_ms_max, listed, gone)?;
        let price = match () {
            () if origins.are_complete() => MAY_SKIP,
            () if origins.is_empty() => MAY_FORGET,
            () => MAY_MISS,
        };
        let command = command.with_sets(sets).with_old_list(old_list).doubting_empty(doubts_empty);
        let outcome = Change::new(self, &servers).run_at(price, command).await;
        if let Err(Failure { error: AdminError::Move(MoveError::Silent { .. }), effect: None }) = &outcome
            && let Some(replace) = targets.clone().look().await.membership.replace_command()
        {
            (self.tell)(&targets.reader.word(&remedy!["one server needs no move: instead, ", replace]));
        }
        let pause = outcome?;
        if let Err(note) = origins.carry_to(&targets).await {
            (self.tell)(&note);
        }
        removal.iter().chain(&replacement).for_each(|note| (self.tell)(note));
        Ok(pause)
    }

    /// Makes a set fit for failovers, or an ordinary set again. In a set for failovers, members may have replicas, and a
    /// restarted or promoted server votes only after every other member has answered.
    ///
    /// This [moves](Self::move_set) the same endpoints to a new set, so all leases end. Returns how long no lease is granted, or
    /// `None` if the set already is as wanted. Endpoints without a set get one.
    ///
    /// # Errors
    /// [`AdminError`] unless the builder lists every member, and all answer. An ordinary set can have no replicas, and no
    /// members in a cluster or under Sentinels. After [`AdminError::Move`], run the command again.
    pub async fn set_failovers(
        self,
        builder: &ClientBuilder,
        failovers: bool,
    ) -> Result<Option<Duration>, Failure> {
        let servers = Servers::connect(builder)?;
        let mut replies = servers.tell_all(&JoinRequest::Look).await?;
        if failovers && replies.iter().all(|reply| reply.record.is_none()) {
            servers.check_addresses().await?.iter().for_each(|doubt| (self.tell)(doubt));
            // They may have lost their data, so the set begins in quarantine.
            servers.create_set(true).await?;
            let made = servers.tell_all(&JoinRequest::Look).await;
            replies = made.map_err(|error| Failure { error, effect: Some(Effect::HasSet) })?;
            // A client may have been faster, and made an ordinary set. That one is moved like any other.
            if replies.iter().flat_map(|reply| &reply.record).all(|record| record.failovers) {
                let left_ms =
                    replies.iter().filter_map(|reply| Some(reply.quarantine.as_ref()?.left_ms)).max();
                return Ok(Some(Duration::from_millis(left_ms.unwrap_or_default())));
            }
        }
        let first = &servers.endpoints[0];
        let refuse = |reason: &str| {
            AdminError::Endpoint { endpoint: first.label().to_owned(), reason: reason.to_owned() }.into()
        };
        let Some(record) = replies.iter().find_map(|reply| reply.record.as_ref()) else { return Ok(None) };
        if record.members.len() != replies.len() {
            servers.check_list(&replies)?;
            let members = addresses(Some(record)).join(", ");
            return Err(refuse(&format!("list exactly the members of its set: {members}")));
        }
        if !failovers && servers.endpoints.iter().any(|endpoint| is_found(endpoint.label())) {
            return Err(refuse("a set in a cluster or under Sentinels is always made for failovers"));
        }
        let is_done = |reply: &JoinReply| reply.voter.is_some() && reply.record.as_ref() == Some(record);
        if record.failovers == failovers && replies.iter().all(is_done) {
            return Ok(None);
        }
        let listed = servers.endpoints.iter().map(|endpoint| (endpoint.label().into(), true)).collect();
        let command = SetMove::new(SetId::new(rand::random()), record.lease_ttl_ms(), listed, Vec::new())?;
        let command =
            command.with_failovers(failovers).with_sets(servers.choose_sets_like(&servers, self.tell).await);
        Change::new(self, &servers).run(command).await.map(Some)
    }

    /// Makes these endpoints leave their set, so that they can join one. Use it only where `doctor`
    /// advises it, or to retire a server that no client reaches; [`move_set`](Self::move_set) does without members that are gone. A set that a client then creates waits 31 s, and the last
    /// start of a [scheduled job](crate::LeaseRequest::on_unknown) may become unknown.
    ///
    /// List exactly the endpoints that the advice names. Without such advice, a running member that is left out keeps voting
    /// in the old set, which can give a lease to two holders. Never use this on a copy of a set's only member while clients
    /// list that copy.
    ///
    /// This also ends a [declaration](Self::declare_new). It deletes no other data.
    ///
    /// The members of an ordinary set save their data. A restart would otherwise bring back that set, and its longest TTL.
    ///
    /// # Errors
    /// [`AdminError::Endpoint`] if an endpoint does not answer, or cannot save its data. Both are tried before anything is
    /// changed. Run the command again after any error.
    pub async fn forget(self, builder: &ClientBuilder) -> Result<(), Failure> {
        let servers = Servers::connect(builder)?;
        let replies = servers.tell_all(&JoinRequest::Look).await?;
        // A new process does not trust the record of a set for failovers, and managed services may not offer to save.
        let must_save =
            |&place: &usize| replies[place].record.as_ref().is_none_or(|record| !record.failovers);
        let places: Vec<usize> = (0..replies.len()).filter(must_save).collect();
        let mut change = Change::new(self, &servers);
        change.save(&places).await.map_err(|error| Failure { error, effect: change.effect })?;
        (self.tell)(
            "leases end if these endpoints are a majority, and a scheduled job may then be skipped in its next interval",
        );
        let mut forgotten = servers.tell_all(&JoinRequest::Forget).await;
        if replies.iter().any(|reply| reply.is_declared) {
            forgotten = forgotten.and(servers.tell_all(&JoinRequest::Withdraw).await);
        }
        change
            .save(&places)
            .await
            .and(forgotten)
            .map(drop)
            .map_err(|error| Failure { error, effect: Some(Effect::Halfway) })
    }
}

/// Dissolves a set that only the caller has used, before it deletes the keys. Servers would otherwise go on naming that set to
/// clients that find none. Unlike [`Operator::forget`], this makes no server save its data. No promise of stability.
///
/// # Errors
/// [`AdminError::Endpoint`] if an endpoint does not answer. The others have left the set.
pub async fn dissolve(builder: &ClientBuilder) -> Result<(), AdminError> {
    Servers::connect(builder)?.tell_all(&JoinRequest::Forget).await.map(drop)
}

/// A slot or a service does not tell clusters apart. The old member would be taken for the new one, and keep voting.
fn check_same_nodes(old: &Servers, new: &Servers) -> Result<(), AdminError> {
    // Either URL may name further nodes.
    let found = |servers: &Servers| -> Vec<(String, String)> {
        let first_node = |url: &String| url.split('&').filter(|part| !part.starts_with("node=")).collect();
        let labels = servers.endpoints.iter().map(|endpoint| endpoint.label().to_owned());
        labels.zip(servers.reader.urls.iter().map(first_node)).filter(|(label, _)| is_found(label)).collect()
    };
    let new = found(new);
    let differs =
        |(label, url): &(String, String)| new.iter().any(|(other, its_url)| other == label && its_url != url);
    let Some((endpoint, _)) = found(old).into_iter().find(differs) else { return Ok(()) };
    let reason = "both sets have it, under different nodes. Name the same nodes if it stays; otherwise give the new set other slots or services";
    Err(AdminError::Endpoint { endpoint, reason: reason.to_owned() })
}

/// A server in both lists is asked only once. The old set would never hear of the move, and keep voting.
fn check_same_space(old: &Servers, new: &Servers) -> Result<(), AdminError> {
    let stays = |label: &&str| new.endpoints.iter().any(|other| is_same(other.label(), label));
    let shared = old.endpoints.iter().map(|endpoint| endpoint.label()).find(stays);
    let Some(endpoint) = shared.filter(|_| old.space != new.space) else { return Ok(()) };
    let (old, new) = (&old.space, &new.space);
    let reason = format!(
        "the old list has it with namespace {} and database {}, and the new one with {} and {}. Give the new list the old namespace \
         and database (/{} at the end of each URL), or only servers that the old list lacks",
        old.namespace, old.database, new.namespace, new.database, old.database
    );
    Err(AdminError::Endpoint { endpoint: endpoint.to_owned(), reason })
}

/// What must follow a move that leaves these members out. A client that finds all endpoints of its list empty makes a second set.
fn after_removal(labels: &BTreeSet<&str>, neighbours: &Neighbours) -> Option<String> {
    let all = Vec::from_iter(labels.iter().copied()).join(", ");
    Some(if labels.first()?.starts_with(SLOT) {
        format!(
            "every client needs the new URL before {all} lose their data or get other primaries, as in a repair of the cluster: \
             the old URL would then make a second set, which gives two holders"
        )
    } else if neighbours.warning().is_some() {
        format!("keep {all} running until the other sets there have moved too")
    } else {
        let when =
            if neighbours.doubt().is_some() { "once you know that no other set uses them, " } else { "" };
        format!(
            "{when}switch off {all} and any replicas, unless an application uses them. Until every client has the new list, none \
             of them may run without its data: the old list could make a second set there, which gives two holders"
        )
    })
}

impl Change<'_> {
    pub(super) const fn only_trying_to_save(mut self) -> Self {
        self.must_save = false;
        self
    }

    /// Carries out a move that copies no records of jobs. Returns how long no lease is granted.
    pub(super) async fn run(self, command: SetMove) -> Result<Duration, Failure> {
        self.run_at(MAY_FORGET, command).await
    }

    /// `price` is what the move costs, unless the members stay. That depends on which records of jobs the command goes on to copy.
    async fn run_at(mut self, price: &str, command: SetMove) -> Result<Duration, Failure> {
        self.way_out = move_without_saving;
        let reader = &self.servers.reader;
        let mut command = command.doubting_empty(!reader.creates_sets).with_reader(Arc::clone(reader));
        match self.follow(price, &mut command).await {
            Ok(()) => Ok(Duration::from_millis(command.quarantine_ms().into())),
            Err(error) => Err(Failure { error, effect: self.effect }),
        }
    }

    async fn follow(&mut self, price: &str, command: &mut SetMove) -> Result<(), AdminError> {
        // A command that starts over makes another set, which needs its own checks and listed sets.
        let mut begun = None;
        loop {
            match command.poll_step() {
                Step::Ask(calls) => {
                    let record = calls.iter().find_map(|(_, request)| match request {
                        JoinRequest::Accept { record, .. } => Some(record),
                        _ => None,
                    });
                    if let Some(record) = record.filter(|record| begun != Some(record.set)) {
                        self.begin(price, command, record, calls.iter().map(|(place, _)| *place)).await?;
                        begun = Some(record.set);
                    }
                    if let Err(error) = self.ask(command, calls).await {
                        command.start_over(error, SetId::new(rand::random()))?;
                    } else if self.effect.is_none() && command.may_stay_unsaved() {
                        self.must_save = false;
                    }
                }
                // The first save only shows whether the servers can.
                Step::Save(_) if self.effect.is_none() && !self.must_save => command.handle_saved(),
                Step::Save(places) => {
                    self.save(&places).await?;
                    command.handle_saved();
                }
                Step::Done(record) => {
                    if command.is_kept() {
                        (self.tell)(
                            "the new endpoints have this set already, so they keep it, and no lease ends",
                        );
                    }
                    return self.end(&record).await;
                }
            }
        }
    }

    /// Does all that may still fail without harm, and then says what the move costs.
    async fn begin(
        &mut self,
        price: &str,
        command: &SetMove,
        record: &SetRecord,
        answering: impl Iterator<Item = usize>,
    ) -> Result<(), AdminError> {
        let endpoints = answering.map(|place| Arc::clone(&self.servers.endpoints[place])).collect();
        let warnings = Servers { endpoints, ..self.servers.clone() }.check_clocks(command, record).await?;
        if let Some(list) = &record.list {
            self.servers.create_listed(list).await?;
        }
        warnings.iter().for_each(|warning| self.tell_once(warning));
        let is_outvoted = |old: &SetRecord| {
            let stays = |new: &&Member| {
                old.members.iter().any(|one| one.id == new.id || is_same(&one.address, &new.address))
            };
            record.members.iter().filter(stays).count() <= record.members.len() / 2
        };
        if command.old_sets().iter().any(is_outvoted) {
            self.tell_once(
                "clients get no leases until they have the new list, because the old members are no majority of the new set",
            );
        }
        let price = if command.keeps_starts() { MAY_SKIP } else { price };
        self.tell_once(&format!("{price}; if this command is interrupted, run it again"));
        self.effect = Some(Effect::Halfway);
        Ok(())
    }

    async fn ask(&self, command: &mut SetMove, calls: Vec<(usize, JoinRequest)>) -> Result<(), MoveError> {
        let endpoints = &self.servers.endpoints;
        let calls = calls
            .into_iter()
            .map(async |(place, request)| (place, self.servers.ask(&endpoints[place], &request).await));
        let mut replies = vec![None; endpoints.len()];
        let mut denials = Vec::new();
        for (place, reply) in join_all(calls).await {
            if let Some(error) = reply.as_ref().err().filter(|error| error.trouble().kind.is_denial()) {
                denials.push((endpoints[place].label(), error.worded(&self.servers.reader)));
            }
            replies[place] = reply.ok();
        }
        command.handle_replies(replies).map_err(|error| with_denial(error, &denials))
    }

    /// Completes a set that has started, and checks that it is still the latest.
    async fn end(&mut self, record: &SetRecord) -> Result<(), AdminError> {
        // The members come first.
        let members = Servers {
            endpoints: self.servers.endpoints[..record.members.len()].to_vec(),
            ..self.servers.clone()
        };
        // A set for failovers gets its first roster from the processes that have just accepted it.
        if record.failovers {
            self.servers.restore_members().await;
        }
        // Data without the start would make clients wait for an operator, should all members restart from it.
        self.try_to_save(record.members.len()).await;

        self.effect = Some(Effect::Overtaken);
        let is_replaced =
            |reply: &JoinReply| reply.record.as_ref().is_some_and(|found| found.set != record.set);
        let replies = members.ask_all(&JoinRequest::Look).await;
        match replies.iter().position(|reply| reply.as_ref().is_ok_and(is_replaced)) {
            Some(place) => {
                Err(MoveError::Changed { endpoint: members.endpoints[place].label().into() }.into())
            }
            None => Ok(()),
        }
    }
}

/// How to do without a move, or without the server with this label, which may not save.
fn move_without_saving(label: &str) -> Remedy {
    remedy![
        ". If you cannot, and a replica keeps the server from voting, then, ",
        Action::DetachReplica,
        ". Otherwise, and only if nothing else uses this server, move the set to another one: switch this one off for good, and ",
        Action::MoveWithout(label.into())
    ]
}

/// Corrects an error that calls an endpoint silent, although it has refused a password, a right or a certificate.
fn with_denial(error: MoveError, denials: &[(&str, String)]) -> MoveError {
    if let MoveError::Missing { endpoint, .. } | MoveError::Silent { endpoint } = &error
        && let Some((_, reason)) = denials.iter().find(|(label, _)| is_same(label, endpoint))
    {
        return MoveError::Missing { endpoint: Arc::clone(endpoint), reason: Some(reason.as_str().into()) };
    }
    error
}
