//! Finds keys that block a name on an endpoint: those that leasehold did not write, and those that stay too long because
//! the endpoint's clock was stepped.

use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use leasehold_proto::name::marked;
use leasehold_proto::validity::VOTE_MS_MAX;
use leasehold_proto::wire::lock_record::Lock;
use leasehold_proto::wire::{BATCH_LEN_MAX, BatchReply};
use leasehold_proto::{Action, ClientId, LeaseName, Operation, OwnerId, Reply, advice, remedy};

use super::finding::{Checkup, Finding, redis_cli};
use super::servers::Servers;
use crate::endpoint::{CallError, NAMES_LEN_MAX};
use crate::recipes::schedule::{PERIOD_MS_MAX, TICK};

/// How many keys of each kind are checked.
const KEYS_LEN_MAX: usize = 4_096;
/// How many keys are read at once. A connection refuses more than 64 pending calls.
const READS_MAX: usize = 32;
/// How far a token may be ahead of the endpoint's clock, which may have been corrected by a little.
const TOKEN_AHEAD_US_MAX: u64 = 10_000_000;

/// The keys that block names on one endpoint.
#[derive(Default)]
struct BlockingKeys {
    /// These are no locks, and never expire.
    foreign: Vec<String>,
    /// Clients cannot have set these to expire so late.
    late: Vec<String>,
    /// How far the largest token is ahead of the endpoint's clock.
    token_ahead: Option<Duration>,
    /// What ended the search early.
    error: Option<CallError>,
}

impl Servers {
    /// Finds keys that keep a name from being locked, or a job from starting.
    pub(super) async fn check_keys(&self, checkups: &[Checkup]) -> Vec<Finding> {
        let mut findings = Vec::new();
        let found = join_all(checkups.iter().map(|checkup| async {
            let mut found = BlockingKeys::default();
            found.error = self.find_keys(checkup, &mut found).await.err();
            found
        }));
        for (checkup, BlockingKeys { foreign, late, token_ahead, error }) in checkups.iter().zip(found.await)
        {
            if let Some(error) = error {
                let remedy = match error {
                    CallError::Forbidden(_) => "run this command as the operator of deploy/leasehold.acl",
                    _ => "run this command again",
                };
                let finding = format!("not all of its keys were checked: {}", error.trouble().problem);
                findings.push(Finding::advice(checkup, finding, remedy));
            }
            if let Some((first, others)) = first_of(&foreign) {
                let database = match self.space.database {
                    0 => String::new(),
                    number => format!(" -n {number}"),
                };
                findings.push(Finding::fault(
                    checkup,
                    format!("key {first} is not a lock and never expires, so its lease cannot be acquired here{others}"),
                    remedy![
                        "find out who writes there, then ",
                        advice::Action::MoveKeyAway { server: redis_cli(checkup, &database), key: first.as_str().into() }
                    ],
                ));
            }
            if let Some((first, others)) = first_of(&late) {
                findings.push(Finding::fault(
                    checkup,
                    format!("key {first} expires too late, because the server's clock was stepped, and blocks its name until then{others}"),
                    advice::Action::RestartEmpty,
                ));
            }
            if let Some(ahead) = token_ahead {
                findings.push(Finding::advice(
                    checkup,
                    format!("its tokens are {} s ahead of its clock, which was stepped", ahead.as_secs()),
                    "let most servers keep their data for so long: tokens go on growing from there, and resources refuse smaller ones",
                ));
            }
        }
        findings
    }

    async fn find_keys(&self, checkup: &Checkup, found: &mut BlockingKeys) -> Result<(), CallError> {
        let (Ok(reply), endpoint, space) = (&checkup.reply, &checkup.endpoint, &self.space) else {
            return Ok(());
        };
        let names = async |prefixes: &[String]| {
            let (names, _) = self.names_on(endpoint, prefixes, KEYS_LEN_MAX).await?;
            Ok::<Vec<LeaseName>, CallError>(names.into_iter().collect())
        };
        for names in names(&[space.lock_prefix(), space.grace_prefix()]).await?.chunks(NAMES_LEN_MAX) {
            for (name, record) in names.iter().zip(endpoint.show(names, self.timeout_ms).await?) {
                match record.lock {
                    Some(Lock::Foreign { left_ms: None }) => {
                        found.foreign.push(endpoint.stored_key(&space.lock_key(name)));
                    }
                    Some(Lock::Foreign { .. }) => {}
                    _ if record.left_ms() > Some(VOTE_MS_MAX.into()) => {
                        found.late.push(endpoint.stored_key(&space.lock_key(name)));
                    }
                    _ => {}
                }
            }
        }
        let stripes = names(&[space.fence_prefix()]).await?;
        let tokens = stripes
            .iter()
            .map(|stripe| endpoint.read([&space.fence_prefix(), stripe.key()].concat(), self.timeout_ms));
        let reads: Vec<_> = tokens.collect();
        let tokens: Vec<_> = stream::iter(reads).buffer_unordered(READS_MAX).try_collect().await?;
        let newest: u64 =
            tokens.iter().flatten().filter_map(|token| token.parse().ok()).max().unwrap_or_default();
        let ahead_us = newest.saturating_sub(reply.server_time_us);
        found.token_ahead = (ahead_us > TOKEN_AHEAD_US_MAX).then(|| Duration::from_micros(ahead_us));
        let Some(voter) = &reply.voter else { return Ok(()) };
        for jobs in names(&[space.started_prefix()]).await?.chunks(BATCH_LEN_MAX / 2) {
            let operation = |name| Operation {
                name,
                owner: OwnerId::of(ClientId::new(0), 0),
                action: Action::LastStart { period_ms: 0 },
            };
            let operations = jobs.iter().flat_map(|job| [job.clone(), marked(job, TICK)].map(operation));
            let operations: Vec<Operation> = operations.collect();
            let BatchReply::Done { replies, .. } = endpoint.run(voter, &operations, self.timeout_ms).await?
            else {
                return Ok(());
            };
            for (job, replies) in jobs.iter().zip(replies.chunks(2)) {
                if let [Reply::Held { left_ms }, tick] = replies
                    && is_late(*left_ms, tick)
                {
                    found.late.push(endpoint.stored_key(&space.started_key(job)));
                }
            }
        }
        Ok(())
    }
}

/// Whether the record of a job's start stays longer than its period allows. `@tick` is written at the same time, and kept
/// for a tenth of the period longer at least. If both were written while the clock was ahead, only their difference tells
/// the period.
fn is_late(left_ms: u64, tick: &Reply) -> bool {
    let period_ms_max = match tick {
        Reply::Held { left_ms: tick_ms } if *tick_ms > left_ms => (tick_ms - left_ms).saturating_mul(10),
        _ => PERIOD_MS_MAX.into(),
    };
    left_ms > period_ms_max.saturating_add(VOTE_MS_MAX.into())
}

/// The first key, and text about the others.
fn first_of(keys: &[String]) -> Option<(&String, String)> {
    let (first, others) = keys.split_first()?;
    let others =
        if others.is_empty() { String::new() } else { format!("; the same holds for {}", others.join(", ")) };
    Some((first, others))
}
