//! Diagnosis: finds what keeps a set from granting leases, or soon may, with a remedy for each finding.

use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::advice::{Action, RedisCli, Setting};
use leasehold_proto::membership::address::{SLOT, is_found, is_same};
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::server::library::LIBRARY_VERSION;
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation;
use leasehold_proto::{ClientId, EndpointId, LeaseName, Operation, OwnerId, Reply, remedy};

use super::crowds::doubt_of;
use super::finding::{Checkup, Finding, redis_cli, server};
use super::listed::find_eviction;
use super::memory::check_memory;
use super::persistence::{NO_DATA, OUTAGE, find_risk, or_auto_create};
use super::servers::{Servers, Timed};
use super::votes::check_votes;
use super::{AdminError, DECLARED};
use crate::config::{ClientBuilder, UNVERIFIED};
use crate::endpoint::{AdminEndpoint, CallError, ClusterNode, ServerFacts, field};
use crate::system::clock;

/// How far an endpoint's clock may be ahead of this machine's for a trial lease.
const CLOCK_AHEAD_US_MAX: u64 = 1_000_000;

/// How often a trial lease is tried while it tells nothing.
const TRIALS_MAX: u32 = 4;

/// The TTL of trial locks, in case this process dies before it releases them.
const TRIAL_MS: u32 = 1_000;

/// Looks for problems that keep these endpoints from voting, or soon may. Checks connections, permissions,
/// versions, roles, memory, persistence, clocks, sets and quarantines.
///
/// Like any client, this loads the function library on servers that have none or an older one, and restores
/// the membership of a server that lost its data. To see whether a lease can be granted, it
/// takes and releases one. It changes nothing else, and never creates a set.
///
/// It also gives each member the records of scheduled jobs that it lacks, for which it reads all keys of each server once. It
/// shortens those that a step of the clock has prolonged.
///
/// # Errors
/// [`AdminError::Config`]. Problems with endpoints are findings, not errors.
pub async fn diagnose(builder: &ClientBuilder) -> Result<Vec<Finding>, AdminError> {
    Ok(Diagnosis::begin(builder).await?.complete().await)
}

/// The first part of a diagnosis, which reads no keys, and so may be repeated until all endpoints vote. No promise of stability.
#[expect(missing_debug_implementations, reason = "its findings are all that it can show")]
pub struct Diagnosis {
    /// The URL's own set comes first, and then those that it lists.
    sets: Vec<(Servers, Vec<Checkup>)>,
    findings: Vec<Finding>,
    is_voting: bool,
}

impl Diagnosis {
    /// Asks every endpoint.
    pub async fn begin(builder: &ClientBuilder) -> Result<Self, AdminError> {
        let mut diagnosis = Servers::connect(builder)?.diagnose_set(builder).await;
        let (root, checkups) = &diagnosis.sets[0];
        let listed = root.listed(checkups.iter().map(|checkup| &checkup.reply));
        for of_set in join_all(listed.into_iter().map(|set| set.diagnose_set(builder))).await {
            diagnosis.sets.extend(of_set.sets);
            diagnosis.findings.extend(of_set.findings);
            diagnosis.is_voting &= of_set.is_voting;
        }
        Ok(diagnosis)
    }

    /// Whether every endpoint votes, and no failover is in progress.
    #[must_use]
    pub const fn is_voting(&self) -> bool {
        self.is_voting
    }

    /// The findings so far.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Does the rest, and returns all findings. The faults come first.
    pub async fn complete(self) -> Vec<Finding> {
        let mut findings = self.check_cluster().await;
        findings.extend(self.findings);
        let scans = join_all(self.sets.iter().map(|(set, checkups)| set.scan_all(checkups))).await;
        let checks =
            self.sets.iter().zip(&scans).map(|((set, checkups), scans)| set.check_keys(checkups, scans));
        let (root, checkups) = &self.sets[0];
        let (of_keys, neighbours, crowds) =
            tokio::join!(join_all(checks), root.find_neighbours(None, &scans[0]), root.find_crowds());
        // First, because such an address explains the other findings.
        findings.splice(
            ..0,
            checkups.iter().zip(crowds).filter_map(|(checkup, crowd)| check_crowd(checkup, crowd)),
        );
        findings.extend(check_auto_create(checkups));
        findings.extend(of_keys.into_iter().flatten().chain(neighbours.findings()));
        findings.sort_by_key(|finding| !finding.is_fault);
        findings
    }

    /// Finds the sets of a cluster that lack a majority, and nodes that may evict their keys.
    async fn check_cluster(&self) -> Vec<Finding> {
        let ((root, checkups), listed) = (&self.sets[0], &self.sets[1..]);
        let nodes = if listed.is_empty() { Vec::new() } else { root.endpoints[0].survey().await };
        let mut findings = Vec::new();
        if lacks_majority(checkups) {
            let (set, effect) = if listed.is_empty() {
                ("the set", "it grants no lease")
            } else {
                ("the directory", "no name gets a lease")
            };
            // The advice keeps the number of sets and their longest TTL, if a member tells them.
            let advising = listed.first().map_or(root, |(set, _)| set);
            let lost_slots =
                advising.advise_on_lost_slots((!listed.is_empty()).then_some(listed.len())).await;
            findings.extend(
                lost_slots.map(|remedy| Finding::outage(set.to_owned(), effect, remedy, &root.reader)),
            );
        } else {
            for (set, _) in listed.iter().filter(|(_, checkups)| lacks_majority(checkups)) {
                let remedy = remedy!["make new sets: ", set.spread_within(&nodes, listed.len())];
                let name = format!("set {}", set.number.unwrap_or_default());
                findings.push(Finding::outage(name, "its names get no lease", remedy, &root.reader));
            }
        }
        findings.extend(nodes.iter().filter_map(|node| {
            let (finding, remedy) = match &node.info {
                Ok(_) => find_eviction(node).map(|trouble| (trouble.problem.to_string(), trouble.remedy))?,
                Err(Trouble { problem, remedy, .. }) => {
                    (format!("it is not known whether it may evict keys: {problem}"), remedy.clone())
                }
            };
            Some(Finding {
                endpoint: Some(node.label.clone()),
                is_fault: false,
                finding,
                remedy: root.reader.word(&remedy.unwrap_or_else(|| "look at its log".into())),
            })
        }));
        findings
    }
}

fn check_crowd(checkup: &Checkup, crowd: Result<Option<Trouble>, Trouble>) -> Option<Finding> {
    match crowd {
        Ok(trouble) => Some(Finding::of(checkup, &trouble?)),
        // A server that does not answer has its own finding.
        Err(doubt) => checkup.facts.is_some().then(|| {
            Finding::advice(
                checkup,
                doubt_of(&doubt),
                "make sure that no balancer in front of it has several servers",
            )
        }),
    }
}

/// Finds a setting that was copied from servers without persistence.
fn check_auto_create(checkups: &[Checkup]) -> Option<Finding> {
    let keeps_data = |checkup: &Checkup| {
        checkup.facts.as_ref().is_some_and(|facts| find_risk(facts, RedisCli::default()).is_none())
    };
    let reader = &checkups.first()?.reader;
    (reader.creates_sets && checkups.iter().all(keeps_data)).then(|| Finding {
        endpoint: Some("these servers".to_owned()),
        is_fault: false,
        finding: reader.word(&remedy![
            "they keep their data, so ",
            Setting::AutoCreate,
            " is needless. With it, a client whose list is wrong or out of date makes a second set, which gives two holders"
        ]),
        remedy: "remove that setting from this shell and from every client".to_owned(),
    })
}

fn lacks_majority(checkups: &[Checkup]) -> bool {
    checkups.iter().filter(|checkup| checkup.reply.is_ok()).count() <= checkups.len() / 2
}

impl Servers {
    async fn diagnose_set(self, builder: &ClientBuilder) -> Diagnosis {
        let restored = self.restore_members().await;
        // A trial lease is a vote, after which a copy would pass for its original.
        let check_up = |id: EndpointId| self.check_up(id.index(), !restored.may_be_copy(id));
        let checkups = join_all(restored.quorum().ids().map(check_up)).await;
        let mut findings = check_votes(&checkups, self.membership(), builder).await;
        self.check_twins(&checkups, &mut findings).await;
        let is_voting =
            !findings.iter().any(|finding| finding.is_fault) && checkups.iter().all(Checkup::is_steady);
        for (place, checkup) in checkups.iter().enumerate() {
            check_server(checkup, &mut findings);
            findings.extend(find_standby(checkup, self.url(place)));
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
            // Any other fault is the likely cause.
            let is_told = |found: &Finding| {
                found.is_fault && found.endpoint.as_deref() == Some(checkup.endpoint.label())
            };
            if let Some(doubt) = checkup.doubt.as_ref().filter(|_| !findings.iter().any(is_told)) {
                let finding = format!("it is not known whether it votes: {}", doubt.problem);
                findings.push(Finding::fault(
                    checkup,
                    finding,
                    "run this command again before you restart another server",
                ));
            }
        }
        Diagnosis { sets: vec![(self, checkups)], findings, is_voting }
    }

    /// Checks an endpoint. The facts come first, because they may take seconds. A trial lease is repeated if it tells
    /// nothing, as when a client introduces another process meanwhile.
    async fn check_up(&self, place: usize, may_vote: bool) -> Checkup {
        let endpoint = &self.endpoints[place];
        let facts = match self.ask(endpoint, &JoinRequest::Look).await {
            Ok(_) => endpoint.facts(self.timeout_ms).await,
            Err(error) => return self.after_look(place, (self.clock.now(), Err(error), self.clock.now())),
        };
        let mut checkup = self.try_endpoint(place, may_vote).await;
        for _ in 1..TRIALS_MAX {
            if checkup.doubt.as_ref().is_none_or(|doubt| doubt.kind == Kind::Unanswered) {
                break;
            }
            checkup = self.try_endpoint(place, may_vote).await;
        }
        match facts {
            Ok(facts) => Checkup { facts, ..checkup },
            Err(error) => Checkup { doubt: Some(error.trouble()), ..checkup },
        }
    }

    /// Looks at an endpoint, and tries a lease if it votes.
    async fn try_endpoint(&self, place: usize, may_vote: bool) -> Checkup {
        let endpoint = &self.endpoints[place];
        let mut checkup = self.after_look(place, self.ask_timed(endpoint, &JoinRequest::Look).await);
        let (Ok(JoinReply { voter: Some(voter), server_time_us, .. }), true) = (&checkup.reply, may_vote)
        else {
            return checkup;
        };
        let ahead_us = server_time_us.saturating_sub(clock::wall_us());
        // A trial lease would leave a token from the future.
        if ahead_us > CLOCK_AHEAD_US_MAX {
            let problem = format!("its clock is {} s ahead of this machine's", ahead_us / 1_000_000);
            checkup.refusal = Some(Trouble::new(problem, "correct the one that is off"));
            return checkup;
        }
        match self.try_lease(endpoint, voter).await {
            Some(CallError::Forbidden(trouble) | CallError::Unfit(trouble) | CallError::Refused(trouble)) => {
                checkup.refusal = Some(trouble);
            }
            Some(CallError::OutOfMemory(_)) => checkup.is_out_of_memory = true,
            Some(error @ (CallError::NoLibrary | CallError::Unknown(_))) => {
                checkup.doubt = Some(error.trouble());
            }
            None => {}
        }
        checkup
    }

    /// The checkup of an endpoint of which only this look is known.
    fn after_look(&self, place: usize, (sent, reply, received): Timed) -> Checkup {
        let redis_cli_tls = self.redis_cli_tls.get(place).cloned().unwrap_or_default();
        Checkup {
            endpoint: Arc::clone(&self.endpoints[place]),
            sent,
            received,
            reply,
            facts: None,
            refusal: None,
            doubt: None,
            is_out_of_memory: false,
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
            Ok(BatchReply::NotAdmitted(_)) => {
                Some(CallError::Unknown("its membership keeps changing".into()))
            }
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
                let url = self.url(checkups.iter().position(is_copy).unwrap_or(place));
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

    /// An endpoint's URL, or its label if it is in memory.
    fn url(&self, place: usize) -> String {
        self.reader.urls.get(place).map_or_else(|| self.endpoints[place].label(), String::as_str).to_owned()
    }

    /// A primary of the cluster that accepts writes, and has none of these members.
    async fn find_primary_without(&self, members: &[Checkup]) -> Option<String> {
        let is_free =
            |node: &ClusterNode| node.is_fit() && members.iter().all(|member| server(member) != node.label);
        Some(self.endpoints[0].survey().await.into_iter().find(is_free)?.label)
    }
}

/// Finds a server that would skip its wait if it took another one's address.
fn find_standby(checkup: &Checkup, url: String) -> Option<Finding> {
    let reply = checkup.reply.as_ref().ok()?;
    let Some(record) = &reply.record else {
        let remedy = remedy!["if it is a spare, ", Action::Forget(url), ", which ends the declaration"];
        return reply.is_declared.then(|| Finding::advice(checkup, DECLARED, remedy));
    };
    // A copy cannot tell itself from its original after a restart, so it serves its quarantine while the original still grants.
    let address = &record.members.iter().find(|member| member.id == reply.id)?.address;
    let label = checkup.endpoint.label();
    (!is_found(label) && !is_same(address, label)).then(|| {
        Finding::advice(
            checkup,
            format!("its set knows it as {address}, so this is another name of that server, or a copy, such as a standby from a backup"),
            remedy!["before a copy takes over that address, ", Action::SwitchToCopy],
        )
    })
}

/// Checks what the server reports about itself.
fn check_server(checkup: &Checkup, findings: &mut Vec<Finding>) {
    let Ok(reply) = &checkup.reply else { return };
    let failovers = reply.record.as_ref().is_some_and(|record| record.failovers);
    if reply.library_version < LIBRARY_VERSION {
        findings.push(Finding::advice(
            checkup,
            format!("its function library has version {}, this command has {LIBRARY_VERSION}", reply.library_version),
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
    let Some(facts) = &checkup.facts else { return };
    let ServerFacts { info, requires_full_coverage, sentinels, notifications, .. } = facts;
    findings.extend(
        sentinels
            .iter()
            // A full server refuses that check too, whatever the user may do.
            .chain(notifications.iter().filter(|_| !checkup.is_out_of_memory))
            .map(|trouble| Finding {
                is_fault: trouble.kind == Kind::FailingOver,
                ..Finding::of(checkup, trouble)
            }),
    );
    check_memory(checkup, info, findings);
    for (name, what) in
        [("rdb_last_bgsave_status", "snapshot"), ("aof_last_write_status", "append-only file")]
    {
        if field(info, name) == Some("err") {
            findings.push(Finding::fault(
                checkup,
                format!("it could not write its {what}, and may refuse every lock"),
                Action::RewriteFile(redis_cli(checkup, "")),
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
            "set `cluster-require-full-coverage no` on every node, if each application there can work while only some of its keys answer",
        ));
    }
    findings.extend(check_persistence(checkup, facts));
}

/// Finds a server that may lose its set.
fn check_persistence(checkup: &Checkup, facts: &ServerFacts) -> Option<Finding> {
    let (risk, cure) = find_risk(facts, redis_cli(checkup, ""))?;
    if !checkup.reader.creates_sets {
        let finding = format!("it {risk}, so it may lose its set. If most servers do, {OUTAGE}");
        return Some(Finding::advice(checkup, finding, or_auto_create(cure)));
    }
    let is_alone = field(&facts.info, "connected_slaves").is_none_or(|count| count == "0");
    let remedy = remedy![
        "without data, nothing is granted for 31 s after a restart of all servers. To avoid that, ",
        cure
    ];
    (risk == NO_DATA && is_alone).then(|| Finding::advice(checkup, format!("it {risk}"), remedy))
}
