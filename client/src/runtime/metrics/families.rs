//! The metric families, with their names and help texts. `docs/observability.md` lists them too.

use std::fmt;
use std::sync::Arc;

use super::exposition::{self, Kind, Label};
use super::text::Samples;
use super::{Counters, Loss, Outcome, RenewalOutcome, SetCounters, read};
use crate::status::{EndpointState, EndpointStatus};

/// The metrics of one client.
pub(super) struct Source<'a> {
    /// The label `client` or `process`, if one target of Prometheus serves several.
    pub(super) origin: Option<Label<'a>>,
    pub(super) counters: &'a Counters,
    /// The URL's set, followed by any that it lists.
    pub(super) sets: &'a [SetView],
    /// How many endpoints are on the same server as another of their set.
    pub(super) sharing: u64,
}

/// The state of one set at some moment.
#[derive(Clone, Debug)]
pub(crate) struct SetView {
    pub(crate) counters: Arc<SetCounters>,
    pub(crate) endpoints: Vec<EndpointStatus>,
    /// Whether there is a list, and the client may not use it.
    pub(crate) lacks_permit: bool,
}

impl Source<'_> {
    pub(super) fn needed(&self) -> u64 {
        read(&self.sets[0].counters.majority)
    }

    pub(super) fn voting(&self) -> u64 {
        self.fewest(|set, state| *state == EndpointState::Ready && !set.lacks_permit)
    }

    fn answering(&self) -> u64 {
        self.fewest(|_, state| {
            !matches!(state, EndpointState::Unreachable { .. } | EndpointState::Refused { .. })
        })
    }

    /// The sets that grant leases. A directory is none of them.
    pub(super) fn granting_sets(&self) -> u64 {
        (self.sets.len() as u64 - 1).max(1)
    }

    /// The number of such endpoints in the set that has the fewest.
    fn fewest(&self, counts: fn(&SetView, &EndpointState) -> bool) -> u64 {
        let count = |set: &SetView| set.endpoints.iter().filter(|one| counts(set, &one.state)).count() as u64;
        self.sets.iter().map(count).min().unwrap_or_default()
    }
}

struct Family {
    kind: Kind,
    name: &'static str,
    help: &'static str,
    write: fn(&mut Samples<'_, '_>, &Source<'_>) -> fmt::Result,
}

const FAMILIES: &[Family] = &[
    Family {
        kind: Kind::Counter,
        name: "acquisitions_total",
        help: "Lease acquisitions by outcome.",
        write: |out, of| out.counts("outcome", Outcome::VALUES, &of.counters.acquisitions),
    },
    Family {
        kind: Kind::Counter,
        name: "attempts_total",
        help: "Rounds of requests for a lease, by how they ended; a call may need several.",
        write: |out, of| out.counts("outcome", Outcome::VALUES, &of.counters.attempts),
    },
    Family {
        kind: Kind::Counter,
        name: "hand_overs_total",
        help: "Leases that came from their previous holder, without another request.",
        write: |out, of| out.number(read(&of.counters.hand_overs)),
    },
    Family {
        kind: Kind::Counter,
        name: "renewals_total",
        help: "Rounds of renewal, by how they ended: confirmed by a majority, by grace locks only, or failed.",
        write: |out, of| out.counts("outcome", RenewalOutcome::VALUES, &of.counters.renewals),
    },
    Family {
        kind: Kind::Counter,
        name: "renewals_delayed_total",
        help: "Renewals that had to wait for the token bucket.",
        write: |out, of| out.number(read(&of.counters.renewals_delayed)),
    },
    Family {
        kind: Kind::Counter,
        name: "renewal_delay_seconds_total",
        help: "How long renewals waited for the token bucket, added up.",
        write: |out, of| out.number(read(&of.counters.renewal_delay_ns) as f64 / 1e9),
    },
    Family {
        kind: Kind::Counter,
        name: "lost_total",
        help: "Leases that ended before their holder released them.",
        write: |out, of| out.counts("reason", Loss::VALUES, &of.counters.losses),
    },
    Family {
        kind: Kind::Counter,
        name: "unconfirmed_releases_total",
        help: "Releases that no majority confirmed in time: their locks end with the TTL.",
        write: |out, of| out.number(read(&of.counters.unconfirmed_releases)),
    },
    Family {
        kind: Kind::Histogram,
        name: "acquire_duration_seconds",
        help: "From the first request to a majority's votes, without leases that were handed over.",
        write: |out, of| out.histogram(None, &of.counters.acquire_ns),
    },
    Family {
        kind: Kind::Histogram,
        name: "wait_duration_seconds",
        help: "From the call to the lease, with the wait for other holders.",
        write: |out, of| out.histogram(None, &of.counters.wait_ns),
    },
    Family {
        kind: Kind::Histogram,
        name: "hold_duration_seconds",
        help: "From the grant of a lease to its end.",
        write: |out, of| out.histogram(None, &of.counters.hold_ns),
    },
    Family {
        kind: Kind::Histogram,
        name: "renewal_duration_seconds",
        help: "One round of renewal.",
        write: |out, of| out.histogram(None, &of.counters.renewal_ns),
    },
    Family {
        kind: Kind::Histogram,
        name: "renewal_slack_ratio",
        help: "Part of the TTL that was left when a renewal was confirmed.",
        write: |out, of| out.histogram(None, &of.counters.renewal_slack),
    },
    Family {
        kind: Kind::Histogram,
        name: "request_duration_seconds",
        help: "One batch of requests to an endpoint, answered or given up.",
        write: request_durations,
    },
    Family {
        kind: Kind::Gauge,
        name: "leases_held",
        help: "Leases that this client holds.",
        write: |out, of| out.number(read(&of.counters.held)),
    },
    Family {
        kind: Kind::Gauge,
        name: "leases_degraded",
        help: "Held leases that depend on grace locks because renewals get no replies.",
        write: |out, of| out.number(read(&of.counters.degraded)),
    },
    Family {
        kind: Kind::Gauge,
        name: "leases_short",
        help: "Held leases whose lock a voting endpoint has refused for more than one renewal.",
        write: |out, of| out.number(read(&of.counters.short)),
    },
    Family {
        kind: Kind::Gauge,
        name: "waiters",
        help: "Callers that wait for a lease.",
        write: |out, of| out.number(read(&of.counters.waiters)),
    },
    Family {
        kind: Kind::Gauge,
        name: "renewals_due",
        help: "Renewals that wait for the token bucket, for their batch, for a link, or for the end of an outage.",
        write: |out, of| out.number(read(&of.counters.renewals_due)),
    },
    Family {
        kind: Kind::Gauge,
        name: "endpoints_needed",
        help: "Endpoints that must vote to grant or renew a lease: a majority.",
        write: |out, of| out.number(of.needed()),
    },
    Family {
        kind: Kind::Gauge,
        name: "endpoints_voting",
        help: "Endpoints that vote, in the set that has the fewest.",
        write: |out, of| out.number(of.voting()),
    },
    Family {
        kind: Kind::Gauge,
        name: "endpoints_answering",
        help: "Endpoints that are neither unreachable nor refused, in the set that has the fewest.",
        write: |out, of| out.number(of.answering()),
    },
    Family {
        kind: Kind::Gauge,
        name: "sets",
        help: "Sets over which the names are spread.",
        write: |out, of| out.number(of.granting_sets()),
    },
    Family {
        kind: Kind::Gauge,
        name: "endpoints_sharing_a_server",
        help: "Endpoints on the same node of a cluster as another, so that one failover replaces both.",
        write: |out, of| out.number(of.sharing),
    },
    Family {
        kind: Kind::Gauge,
        name: "endpoint_state",
        help: "1 for the state that the endpoint is in.",
        write: endpoint_states,
    },
];

/// Writes every family once, with the samples of all clients: the format allows no second header.
pub(super) fn write(f: &mut fmt::Formatter<'_>, sources: &[Source<'_>]) -> fmt::Result {
    for family in FAMILIES {
        exposition::head(f, family.kind, format_args!("leasehold_{}", family.name), family.help)?;
        for source in sources {
            (family.write)(&mut Samples { f, family: family.name, origin: source.origin }, source)?;
        }
    }
    Ok(())
}

fn request_durations(out: &mut Samples<'_, '_>, of: &Source<'_>) -> fmt::Result {
    for (endpoint, histogram) in
        of.sets.iter().flat_map(|set| set.endpoints.iter().zip(&set.counters.request_ns))
    {
        out.histogram(Some(("endpoint", &endpoint.label)), histogram)?;
    }
    Ok(())
}

fn endpoint_states(out: &mut Samples<'_, '_>, of: &Source<'_>) -> fmt::Result {
    for endpoint in of.sets.iter().flat_map(|set| &set.endpoints) {
        for state in EndpointState::NAMES {
            let is_current = u64::from(endpoint.state.name() == state);
            out.sample("", &[("endpoint", &endpoint.label), ("state", state)], is_current)?;
        }
    }
    Ok(())
}
