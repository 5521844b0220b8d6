//! Diagnosis: finds what keeps a set from granting leases, or soon may, with a remedy for each finding.

use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::advice::{Action, Check, Setting};
use leasehold_proto::membership::address::{SLOT, is_found, is_same};
use leasehold_proto::membership::join::{JoinReply, JoinRequest, Member};
use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::server::library::LIBRARY_VERSION;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation;
use leasehold_proto::{ClientId, LeaseName, Operation, OwnerId, Reply, remedy};

use super::finding::{Checkup, Finding, server};
use super::memory::check_memory;
use super::servers::Servers;
use super::{AdminError, DECLARED};
use crate::config::{ClientBuilder, UNVERIFIED};
use crate::endpoint::{AdminEndpoint, CallError, ClusterNode, ServerFacts, eviction_policy, field};
use crate::system::clock;

/// The first version of the function library that shortens no wait by a record that may be out of date.
const RECORDS_DOUBTED_SINCE: u32 = 10;
/// The first in which a blank server waits from when it gets a set.
const SPARES_WAIT_SINCE: u32 = 12;
/// The first in which a promoted replica cannot be declared new.
const PROMOTED_WAIT_SINCE: u32 = 13;

/// How far an endpoint's clock may be ahead of this machine's for a trial lease.
const CLOCK_AHEAD_US_MAX: u64 = 1_000_000;

/// The TTL of trial locks, in case this process dies before it releases them.
const TRIAL_MS: u32 = 1_000;

/// Looks for problems that keep these endpoints from voting, or soon may. Checks connections, permissions,
/// versions, roles, memory, persistence, clocks, sets, quarantines, and keys that prevent locks.
///
/// Like any client, this loads the function library on servers that have none or an older one, and restores
/// the membership of a server that lost its data. To see whether a lease can be granted, it
/// takes and releases one. It changes nothing else, and never creates a set.
///
/// # Errors
/// [`AdminError::Config`]. Problems with endpoints are findings, not errors.
pub async fn diagnose(builder: &ClientBuilder) -> Result<Vec<Finding>, AdminError> {
    let servers = Servers::connect(builder)?;
    let (checkups, mut findings) = servers.diagnose_set().await;
    let listed = servers.listed(checkups.iter().map(|checkup| &checkup.reply));
    let diagnosed = join_all(listed.iter().map(Servers::diagnose_set)).await;
    let nodes = if listed.is_empty() { Vec::new() } else { servers.endpoints[0].survey().await };
    if lacks_majority(&checkups) {
        let (set, effect) = if listed.is_empty() {
            ("the set", "it grants no lease")
        } else {
            ("the directory", "no name gets a lease")
        };
        // The advice keeps the number of sets and their longest TTL, if a member tells them.
        let advising = listed.first().unwrap_or(&servers);
        let lost_slots = advising.advise_on_lost_slots((!listed.is_empty()).then_some(listed.len())).await;
        findings.extend(
            lost_slots.map(|remedy| Finding::outage(set.to_owned(), effect, remedy, &servers.reader)),
        );
    } else {
        for (set, _) in listed.iter().zip(&diagnosed).filter(|(_, (checkups, _))| lacks_majority(checkups)) {
            let remedy = remedy!["make new sets: ", set.spread_within(&nodes, listed.len())];
            let name = format!("set {}", set.number.unwrap_or_default());
            findings.push(Finding::outage(name, "its names get no lease", remedy, &servers.reader));
        }
    }
    findings.extend(diagnosed.into_iter().flat_map(|(_, found)| found));
    findings.extend(nodes.iter().filter_map(find_eviction));
    findings.sort_by_key(|finding| !finding.is_fault);
    Ok(findings)
}

fn lacks_majority(checkups: &[Checkup]) -> bool {
    checkups.iter().filter(|checkup| checkup.reply.is_ok()).count() <= checkups.len() / 2
}

impl Servers {
    async fn diagnose_set(&self) -> (Vec<Checkup>, Vec<Finding>) {
        self.restore_members().await;
        let checkups = join_all((0..self.endpoints.len()).map(|place| self.check_up(place))).await;
        let mut findings = check_votes(&checkups, self.membership());
        for checkup in &checkups {
            check_server(checkup, &mut findings);
            findings.extend(find_standby(checkup));
            if self.unverified.iter().any(|label| label == checkup.endpoint.label()) {
                let remedy = remedy![
                    "if you can get its certificate or its root, name that with ",
                    Setting::TlsRoots,
                    ", in place of ",
                    Setting::TlsInsecure,
                    " or ssl_cert_reqs=none"
                ];
                findings.push(Finding::advice(checkup, UNVERIFIED, remedy));
            }
        }
        self.check_twins(&checkups, &mut findings).await;
        self.check_keys(&checkups, &mut findings).await;
        (checkups, findings)
    }

    async fn check_up(&self, place: usize) -> Checkup {
        let endpoint = &self.endpoints[place];
        let (sent, reply, received) = self.ask_timed(endpoint, &JoinRequest::Look).await;
        let facts = match &reply {
            Ok(_) => endpoint.facts(self.timeout_ms).await.ok().flatten(),
            Err(_) => None,
        };
        let ahead_us = |reply: &JoinReply| reply.server_time_us.saturating_sub(clock::wall_us());
        let voting = reply.as_ref().ok().and_then(|reply| Some((reply, reply.voter.as_ref()?)));
        let mut is_out_of_memory = false;
        let refusal = match voting {
            // A trial lease would leave a token from the future.
            Some((reply, _)) if ahead_us(reply) > CLOCK_AHEAD_US_MAX => Some(Trouble::new(
                format!("its clock is {} s ahead of this machine's", ahead_us(reply) / 1_000_000),
                "correct the one that is off",
            )),
            Some((_, voter)) => match self.try_lease(endpoint, voter).await {
                Some(
                    CallError::Forbidden(trouble) | CallError::Unfit(trouble) | CallError::Refused(trouble),
                ) => Some(trouble),
                Some(CallError::OutOfMemory(_)) => {
                    is_out_of_memory = true;
                    None
                }
                Some(CallError::NoLibrary | CallError::Unknown(_)) | None => None,
            },
            None => None,
        };
        let redis_cli_tls = self.redis_cli_tls.get(place).cloned().unwrap_or_default();
        Checkup {
            endpoint: Arc::clone(endpoint),
            sent,
            received,
            reply,
            facts,
            refusal,
            is_out_of_memory,
            redis_cli_tls,
            reader: Arc::clone(&self.reader),
        }
    }

    /// Performs every lock operation that clients use, on an unused name. Returns the first error.
    async fn try_lease(&self, endpoint: &Arc<dyn AdminEndpoint>, voter: &str) -> Option<CallError> {
        let number: u64 = rand::random();
        let name = LeaseName::new(&format!("leasehold.doctor:{number}")).ok()?;
        let [holder, waiter] = [1, 2].map(|attempt| OwnerId::of(ClientId::new(number), attempt));
        let ttl_ms = TRIAL_MS;
        let proposal = clock::wall_us();
        let actions = [
            (holder, operation::Action::Acquire { ttl_ms, proposal }),
            (waiter, operation::Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal }),
            (holder, operation::Action::Grace { ttl_ms }),
            (holder, operation::Action::Release),
            (waiter, operation::Action::Release),
        ];
        let operations = actions.map(|(owner, action)| Operation { name: name.clone(), owner, action });
        match endpoint.run(voter, &operations, self.timeout_ms).await {
            Ok(BatchReply::Done { replies, .. }) => replies.into_iter().find_map(|reply| match reply {
                Reply::Refused(reason) => CallError::of_server(&reason),
                _ => None,
            }),
            Ok(BatchReply::NotAdmitted(_)) => None,
            Err(error) => Some(error),
        }
    }

    /// Finds endpoints that would vote as one: two addresses of one server, or a server with a copy of another's
    /// data.
    async fn check_twins(&self, checkups: &[Checkup], findings: &mut Vec<Finding>) {
        let run_id = |checkup: &Checkup| field(&checkup.facts.as_ref()?.info, "run_id").map(str::to_owned);
        for (place, checkup) in checkups.iter().enumerate() {
            let Ok(reply) = &checkup.reply else { continue };
            let same_server = |other: &&Checkup| run_id(other).is_some() && run_id(other) == run_id(checkup);
            let same_data = |other: &&Checkup| other.reply.as_ref().is_ok_and(|other| other.id == reply.id);
            let twin = checkups[..place].iter().find(same_server);
            if let (Some(twin), Some(slot)) = (twin, checkup.endpoint.label().strip_prefix(SLOT)) {
                let slot = slot.split('/').next().unwrap_or(slot);
                let to = self.find_primary_without(checkups).await.map(Into::into);
                findings.push(Finding::advice(
                    checkup,
                    format!(
                        "it shares {} with {}, so one failover pauses all grants, and a split of the network may give a lease to two holders",
                        server(checkup),
                        twin.endpoint.label()
                    ),
                    Action::MoveSlot { slot: slot.into(), to },
                ));
            } else if let Some(twin) = twin {
                findings.push(Finding::fault(
                    checkup,
                    format!("it is the same server as {}", twin.endpoint.label()),
                    "each vote needs a server of its own: correct its address",
                ));
            } else if let Some(twin) = checkups[..place].iter().find(same_data) {
                // The set's record contains the original's address.
                let mut members = reply.record.iter().flat_map(|record| &record.members);
                let is_original = members.any(|member| {
                    member.id == reply.id && is_same(&member.address, checkup.endpoint.label())
                });
                let (copy, original) = if is_original { (twin, checkup) } else { (checkup, twin) };
                let is_copy = |other: &Checkup| Arc::ptr_eq(&other.endpoint, &copy.endpoint);
                let url = checkups.iter().position(is_copy).and_then(|place| self.reader.urls.get(place));
                let url = url.map_or_else(|| copy.endpoint.label().to_owned(), String::clone);
                // Without its record, such a copy would make a second set for the clients that list only it.
                let remedy = if reply.record.as_ref().is_some_and(|record| record.members.len() == 1) {
                    remedy![
                        "each may grant the same leases, to the clients that list only it; ",
                        Action::DropCopy
                    ]
                } else {
                    remedy![
                        Action::Forget(url),
                        ", which removes the copied membership; if it is a member itself, a client then restores that"
                    ]
                };
                let finding = format!(
                    "it has a copy of the data of {}, perhaps as its former replica",
                    original.endpoint.label()
                );
                findings.push(Finding::fault(copy, finding, remedy));
            }
        }
    }

    /// A primary of the cluster that accepts writes, and has none of these members.
    async fn find_primary_without(&self, members: &[Checkup]) -> Option<String> {
        let is_free =
            |node: &ClusterNode| node.is_fit() && members.iter().all(|member| server(member) != node.label);
        Some(self.endpoints[0].survey().await.into_iter().find(is_free)?.label)
    }
}

/// Finds a node that may evict keys, in a cluster with several sets.
pub(super) fn find_eviction(node: &ClusterNode) -> Option<Finding> {
    let policy = eviction_policy(node.info.as_ref().ok()?)?;
    Some(Finding {
        endpoint: Some(node.label.clone()),
        is_fault: false,
        finding: format!(
            "it may evict keys (maxmemory-policy {policy}), and with several sets, lost records would often pause grants"
        ),
        remedy: "set maxmemory-policy noeviction on every node, or use one set".to_owned(),
    })
}

/// Checks whether each endpoint votes, by the same rules as a client.
fn check_votes(checkups: &[Checkup], mut membership: Membership) -> Vec<Finding> {
    let ids: Vec<_> = membership.quorum().ids().collect();
    for (&id, checkup) in ids.iter().zip(checkups) {
        if let Ok(reply) = &checkup.reply {
            membership.handle_wall_clock(checkup.received, clock::wall_us());
            membership.handle_join(checkup.sent, checkup.received, id, JoinRequest::Look, reply.clone());
        }
    }
    let mut findings: Vec<Finding> = find_unlisted(checkups, &membership).into_iter().collect();
    for (&id, checkup) in ids.iter().zip(checkups) {
        let reply = match &checkup.reply {
            Ok(reply) => reply,
            Err(error) => {
                findings.push(Finding::of(checkup, &error.trouble()));
                continue;
            }
        };
        match membership.next_step(checkup.received, id) {
            // Report only this: the remedy also ends the quarantine.
            NextStep::Join(JoinRequest::Accept { .. })
            | NextStep::Blocked(_, MembershipError::FirstSet { .. })
                if reply.record.is_none() =>
            {
                let wait = if reply.is_declared {
                    remedy![]
                } else {
                    remedy![", which then waits 31 s", membership.advice_if_new(id)]
                };
                let remedy = remedy![
                    "check ",
                    Setting::Namespace,
                    ", the database, and that all servers are listed. The first client makes the set",
                    wait
                ];
                findings.push(Finding::fault(checkup, "it belongs to no set yet", remedy));
                continue;
            }
            // `check_twins` reports this, because it can tell a copy from one server with two addresses.
            NextStep::Blocked(_, MembershipError::DuplicateServer { has_left: false, .. }) => {}
            // A client gives a new roster a moment. This command has already tried to bring it about.
            NextStep::Blocked(_, MembershipError::Unknown) => {
                let error = membership.roster_error(id).unwrap_or(MembershipError::Unknown);
                findings.push(Finding::of(checkup, &membership.remedy(&error)));
            }
            // Only the list's remedy helps, however long the endpoint's quarantine lasts.
            NextStep::Blocked(_, error) if error.is_about_list() => {
                findings.push(Finding::of(checkup, &membership.remedy(&error)));
                continue;
            }
            NextStep::Blocked(_, error) => findings.push(Finding::of(checkup, &membership.remedy(&error))),
            // A client would put it into quarantine.
            NextStep::Join(JoinRequest::Hold { .. }) => {
                let error = membership.copy_error(checkup.received, id);
                findings.extend(error.map(|error| Finding::of(checkup, &error.trouble())));
            }
            NextStep::Join(_) if reply.voter.is_none() => {
                findings.push(Finding::fault(
                    checkup,
                    "it has no place in its set, as after a loss of its data",
                    remedy!["wait: the next client gives it one, and so does ", Check::Doctor],
                ));
                continue;
            }
            NextStep::Join(_) | NextStep::Votes(_) => {
                findings.extend(
                    membership.roster_error(id).map(|error| Finding::of(checkup, &membership.remedy(&error))),
                );
            }
        }
        if let Some(quarantine) = &reply.quarantine {
            let left_s = quarantine.left_ms.div_ceil(1_000);
            findings.push(Finding::fault(
                checkup,
                format!("it does not vote for {left_s} s: {}", quarantine.reason),
                remedy![
                    "wait: ",
                    Check::Wait,
                    " returns when all endpoints vote",
                    membership.advice_if_new(id)
                ],
            ));
        }
    }
    findings
}

/// Finds members of the set that are missing from the list of endpoints.
fn find_unlisted(checkups: &[Checkup], membership: &Membership) -> Option<Finding> {
    let members = &membership.set()?.members;
    // An endpoint that does not answer may be a member at another address.
    if members.len() <= checkups.len() {
        return None;
    }
    let is_listed = |member: &&Member| {
        let is_it = |checkup: &Checkup| {
            checkup.reply.as_ref().is_ok_and(|reply| reply.id == member.id)
                || is_same(&member.address, checkup.endpoint.label())
        };
        checkups.iter().any(is_it)
    };
    let missing: Vec<&str> =
        members.iter().filter(|member| !is_listed(member)).map(|member| &*member.address).collect();
    Some(Finding {
        endpoint: None,
        is_fault: false,
        finding: format!("{} of the set's {} members are listed", checkups.len(), members.len()),
        remedy: format!("add to the list, so that leases outlive the loss of others: {}", missing.join(", ")),
    })
}

/// Finds a server that would skip its wait if it took another one's address.
fn find_standby(checkup: &Checkup) -> Option<Finding> {
    let reply = checkup.reply.as_ref().ok()?;
    let Some(record) = &reply.record else {
        let remedy = remedy!["if it is a spare, ", Action::RestartSpare];
        return reply.is_declared.then(|| Finding::advice(checkup, DECLARED, remedy));
    };
    // A copy cannot tell itself from its original after a restart, so it serves its quarantine while the original still grants.
    let address = &record.members.iter().find(|member| member.id == reply.id)?.address;
    let label = checkup.endpoint.label();
    (!is_found(label) && !is_same(address, label)).then(|| {
        Finding::advice(
            checkup,
            format!("its set knows it as {address}, so this is another name of that server, or a copy, such as a standby from a backup"),
            remedy!["another name needs nothing. Before a copy takes over, ", Action::SwitchToCopy],
        )
    })
}

/// Checks what the server reports about itself.
fn check_server(checkup: &Checkup, findings: &mut Vec<Finding>) {
    let Ok(reply) = &checkup.reply else { return };
    let failovers = reply.record.as_ref().is_some_and(|record| record.failovers);
    if reply.library_version < LIBRARY_VERSION {
        let risk = match reply.library_version {
            ..RECORDS_DOUBTED_SINCE => {
                "; with it, a loss of data or a failover can give one lease to two holders"
            }
            RECORDS_DOUBTED_SINCE..SPARES_WAIT_SINCE => {
                "; with it, a spare that takes a server's address can give one lease to two holders"
            }
            SPARES_WAIT_SINCE..PROMOTED_WAIT_SINCE => {
                "; with it, declaring a promoted replica new can give one lease to two holders"
            }
            _ => "",
        };
        findings.push(Finding::advice(
            checkup,
            format!("its function library has version {}, this command has {LIBRARY_VERSION}{risk}", reply.library_version),
            if checkup.is_out_of_memory {
                remedy!["first raise its maxmemory, which has no room for the upgrade, and then run this command again"]
            } else {
                Action::UpgradeLibrary.into()
            },
        ));
    }
    if let Some(trouble) = checkup.refusal.as_ref().filter(|_| reply.obstacle(failovers).is_none()) {
        findings.push(Finding::of(checkup, trouble));
    }
    let Some(ServerFacts { info, save, requires_full_coverage, sentinels, notifications }) = &checkup.facts
    else {
        return;
    };
    findings.extend(
        sentinels
            .iter()
            // A full server refuses that check too, whatever the user may do.
            .chain(notifications.iter().filter(|_| !checkup.is_out_of_memory))
            .map(|trouble| Finding { is_fault: false, ..Finding::of(checkup, trouble) }),
    );
    check_memory(checkup, info, findings);
    for (name, what) in
        [("rdb_last_bgsave_status", "snapshot"), ("aof_last_write_status", "append-only file")]
    {
        if field(info, name) == Some("err") {
            findings.push(Finding::fault(
                checkup,
                format!("it could not write its {what}, and may refuse every lock"),
                "look at its log and its disk",
            ));
        }
    }
    // A backup looks like a replica without a port.
    let is_replica =
        |line: &str| line.starts_with("slave") && line.contains(",state=") && !line.contains(",port=0,");
    if failovers && !info.lines().any(is_replica) {
        findings.push(Finding::advice(
            checkup,
            "it has no replica, so nothing takes over if it fails",
            "after a failover, wait until the old primary follows it. Otherwise start its replica, or look at that one's log: it may lack `masteruser` and `masterauth`",
        ));
    }
    if *requires_full_coverage && field(info, "cluster_enabled") == Some("1") {
        findings.push(Finding::advice(
            checkup,
            "it stops voting whenever any primary of its cluster has failed, until that one's failover is done",
            "set `cluster-require-full-coverage no` on every node",
        ));
    }
    if field(info, "aof_enabled") == Some("0")
        && field(info, "connected_slaves").is_none_or(|count| count == "0")
        && save.as_deref() == Some("")
    {
        findings.push(Finding::advice(
            checkup,
            "it keeps no data on disk",
            "set `appendonly yes` in its configuration file: without data, nothing is granted for 31 s after a restart of all servers",
        ));
    }
}
