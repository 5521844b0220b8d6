//! Finds Sentinels that cannot log in to their primary. They keep naming it, but can never replace it.
//!
//! A Sentinel tells that only to a user with `+sentinel|master`. For other users, the primary's counters show that
//! some Sentinel is refused, but not always which one.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::trouble::Trouble;
use tokio::time::sleep;

use super::at;
use super::node::NodeConnection;
use crate::config::Location;
use crate::redis::connection::CommandConnection;

/// How much later than its last `PONG` a Sentinel must have got another reply. It notes the two times separately, so
/// they can differ a little for one reply.
const ERRORS_MS_MIN: u64 = 500;

/// How long to watch the primary's counters. A refused Sentinel tries again about once a second.
const WATCH_TIME: Duration = Duration::from_millis(2_500);

/// Checks these Sentinels, which all name `primary`.
pub(super) async fn check(
    sentinels: &[(&Location, &NodeConnection)],
    service: &str,
    primary: &CommandConnection,
) -> Vec<Trouble> {
    let remedy = format!(
        "set `sentinel auth-user {service} USER` and `sentinel auth-pass {service} PASSWORD` on the Sentinel, for a user like `sentinel` in deploy/leasehold.acl"
    );
    let replies = join_all(sentinels.iter().map(|(_, sentinel)| gets_errors(sentinel, service))).await;
    let those_with = |wanted: Option<bool>| -> Vec<&Location> {
        let all = sentinels.iter().zip(&replies);
        all.filter(|(_, reply)| **reply == wanted).map(|((location, _), _)| *location).collect()
    };
    let (mut refused, unknown) = (those_with(Some(true)), those_with(None));
    // A primary that is busy, or cannot write to its disk, gives everybody errors.
    if !refused.is_empty() && primary.call(&["PING"]).await.is_err() {
        return Vec::new();
    }
    if refused.is_empty()
        && !unknown.is_empty()
        && let Some(counters) = Counters::while_refusing(primary).await
    {
        // A Sentinel that has logged in listens on a channel.
        if counters.has_listeners {
            let labels: Vec<String> = unknown.into_iter().map(Location::label).collect();
            let problem = format!(
                "a Sentinel probably cannot log in to the primary, which keeps refusing a subscriber; check {}",
                labels.join(", ")
            );
            let advice = format!("{remedy}. To see which one it is, allow sentinelUsername +sentinel|master");
            return vec![Trouble::new(problem, advice)];
        }
        refused = unknown;
    }
    let trouble = Trouble::new("it cannot log in to the primary, so it can never fail it over", remedy);
    refused.into_iter().map(|sentinel| at("Sentinel", sentinel, trouble.clone())).collect()
}

/// Whether the primary answers this Sentinel's `PING` with errors. `None` if the Sentinel does not tell.
async fn gets_errors(sentinel: &NodeConnection, service: &str) -> Option<bool> {
    let state: HashMap<String, String> =
        sentinel.call(&["SENTINEL", "master", service]).await.ok()?.convert().ok()?;
    let age_ms = |name: &str| state.get(name)?.parse::<u64>().ok();
    Some(age_ms("last-ok-ping-reply")?.saturating_sub(age_ms("last-ping-reply")?) >= ERRORS_MS_MIN)
}

/// What a primary shows of its Sentinels to a user with `+info`.
struct Counters {
    /// How often it has replied `NOAUTH`, refused `CLIENT SETNAME`, and refused `SUBSCRIBE`. Each attempt of a Sentinel
    /// raises all three. A health check or a leasehold client with a wrong password does not.
    refusals: [u64; 3],
    /// Whether anybody has subscribed to a channel.
    has_listeners: bool,
}

impl Counters {
    /// The counters, if all refusals keep growing. Waits only if the primary has ever made such refusals.
    async fn while_refusing(primary: &CommandConnection) -> Option<Self> {
        let first = Self::read(primary).await.filter(|first| !first.refusals.contains(&0))?;
        sleep(WATCH_TIME).await;
        let second = Self::read(primary).await?;
        first.refusals.iter().zip(&second.refusals).all(|(first, second)| second > first).then_some(second)
    }

    async fn read(primary: &CommandConnection) -> Option<Self> {
        let info =
            primary.call(&["INFO", "stats", "commandstats", "errorstats"]).await.ok()?.into_string()?;
        let count = |line_start: &str, name: &str| {
            let fields = info.lines().find_map(|line| line.strip_prefix(line_start))?;
            fields.split(',').find_map(|field| field.strip_prefix(name))?.parse().ok()
        };
        let refusals = [
            count("errorstat_NOAUTH:", "count="),
            count("cmdstat_client|setname:", "rejected_calls="),
            count("cmdstat_subscribe:", "rejected_calls="),
        ];
        let has_listeners = !info.lines().any(|line| line == "pubsub_channels:0");
        Some(Self { refusals: refusals.map(Option::unwrap_or_default), has_listeners })
    }
}
