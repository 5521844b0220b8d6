//! Why a run has granted too little.

use crate::text::{counted, ms, per_second, percent};
use crate::{Outage, Parameters, Run, Skew};

/// A busy machine does not silence servers for longer.
const STALL_MS_MAX: u64 = 1_000;
const MORE_NAMES: &str = "Shorten --hold, or use more --keys.";

/// Explains why a run fell behind, unless its faults do: the leases were held for too much of the time, the servers did
/// not answer, or the lock was too slow.
pub fn overload(run: &Run) -> Option<String> {
    let beyond_any = beyond_any_lock(run);
    if beyond_any.is_some() || !run.parameters.faults.is_empty() || !run.complete {
        return beyond_any;
    }
    if !run.parameters.trace.is_empty() {
        let advice = "Acquisitions fail if they wait longer than --wait. A --speed above 1 multiplies the load on each name.";
        return (!run.was_served() && run.shortfall().is_none()).then(|| advice.to_owned());
    }
    let due = run.offered_per_s * run.parameters.duration_ms as f64 / 1e3;
    if run.attempted == 0 || (run.granted as f64 >= due * run.bounds.min_granted && run.was_served()) {
        return None;
    }
    if run.are_most_refusals(&["no_quorum", "unknown"]) || run.were_servers_down() {
        return Some(
            "Servers did not vote in time: they were down, hung or overloaded. The report shows when.".into(),
        );
    }
    let (granted, offered) = (per_second(run.achieved_per_s), per_second(run.offered_per_s));
    // That command refuses stages.
    let advice = if run.parameters.rate_option() == "--rate" {
        " `loadgen capacity` finds the highest rate."
    } else {
        ""
    };
    // A run that a busy machine has spoilt says nothing about the lock.
    (!run.is_undecided() && run.shortfall().is_none()).then(|| {
        format!(
            "The run offered more than this lock sustains here: {granted} of {offered} were granted.{advice}"
        )
    })
}

/// Says if the load wants its names for more time than any lock could give them, and what to change.
pub fn beyond_any_lock(run: &Run) -> Option<String> {
    let is_plain = run.parameters.faults.is_empty() && run.parameters.trace.is_empty() && run.complete;
    let by_options = is_plain.then(|| popular_name(run).or_else(|| short_wait(run))).flatten();
    by_options.or_else(|| {
        let share = run.grantable.filter(|_| !run.was_served())?;
        Some(format!(
            "No lock can serve this load: even a perfect queue would grant only {}, because names are wanted for more \
             time than there is. Use a lower {}, a shorter --hold or a longer --wait.",
            percent(Some(share)),
            run.parameters.rate_option()
        ))
    })
}

fn popular_name(run: &Run) -> Option<String> {
    let Parameters { keys, hold_us, skew, .. } = &run.parameters;
    let popular_per_s = run.offered_per_s * skew.parse::<Skew>().ok()?.largest_share(*keys);
    let possible_per_s = 1e6 / (*hold_us).max(1) as f64;
    // With a long wait, such a run grants everything in the end.
    let outcome = if run.was_served() {
        "Waits grow for as long as this load lasts"
    } else {
        "No lock can serve this load"
    };
    (popular_per_s >= possible_per_s && run.lock != "none").then(|| {
        format!(
            "{outcome}: the most popular name is requested {}, and a hold time of {} ms allows at most {}. {MORE_NAMES}",
            per_second(popular_per_s),
            ms(Some(*hold_us as f64)),
            per_second(possible_per_s)
        )
    })
}

fn short_wait(run: &Run) -> Option<String> {
    let Parameters { hold_us, wait_ms, .. } = run.parameters;
    (!run.was_served() && run.are_most_refusals(&["held"]) && hold_us >= wait_ms.saturating_mul(1_000)).then(|| {
        format!(
            "{} gave up while somebody held the lease: leases are held for {} ms, and acquisitions wait for {} ms. \
             Raise --wait. {MORE_NAMES}",
            counted(run.refusals(&["held"]), "acquisition"),
            ms(Some(hold_us as f64)),
            ms(Some(wait_ms as f64 * 1e3)),
        )
    })
}

impl Run {
    /// What would have kept any machine from granting enough, as it follows the word "because". `None` if the run granted
    /// enough, or shows no such cause.
    pub(super) fn shortfall(&self) -> Option<&'static str> {
        let allowed = self.attempted as f64 * self.refusable_share();
        let are_too_many = |refusals: u64| refusals as f64 > allowed;
        let lacks_p99 = self.bounds.max_p99_us.is_some() && self.acquire_us(0.99) == Some(f64::INFINITY);
        if !self.complete || self.attempted == 0 || (self.was_served() && !lacks_p99) {
            return None;
        }
        let errors = self.failures.causes.iter().filter(|cause| cause.reason == "refused");
        // An adapter may give a timeout as its error.
        let errors = errors.filter(|_| self.latency_us.pipe.is_none()).map(|cause| cause.count).max();
        let forgotten = self.contention.names.iter().filter(|name| name.is_forgotten());
        let forgotten = forgotten.map(|name| name.not_granted).sum::<u64>().min(self.refusals(&["held"]));
        if self.were_servers_down() {
            Some("its servers did not answer or vote")
        } else if self.cut_off.is_some_and(|share| share > self.refusable_share()) {
            Some("faults kept nodes from its servers")
        } else if are_too_many(self.refusals_behind_faults()) {
            Some("faults kept its names blocked for longer than --wait")
        } else if !self.was_served() && beyond_any_lock(self).is_some() {
            Some("the names were held for too long")
        } else if errors.is_some_and(are_too_many) {
            Some("it failed with errors")
        } else {
            are_too_many(forgotten).then_some("another program holds its names")
        }
    }

    /// The refusals that were due while a fault could block a name for longer than an acquisition waits. A paused node
    /// blocks what it holds or waits for. A lock whose release was lost stays for its TTL.
    fn refusals_behind_faults(&self) -> u64 {
        let Parameters { faults, wait_ms, ttl_ms, .. } = &self.parameters;
        let leaves_locks = ttl_ms > wait_ms && self.safety.unknown_outcomes.count > 0;
        let column_ms = u64::from(self.failures.column_s) * 1_000;
        let is_explained = |code: &str, from_ms: u64| {
            faults.iter().any(|fault| {
                let blocks_for_ms = match fault.fault.as_str() {
                    "pause-node" if fault.length_ms > *wait_ms => fault.length_ms,
                    "pause-node" | "latency" | "throttle" => return false,
                    _ if leaves_locks && code.starts_with("held") => fault.length_ms + ttl_ms,
                    _ => return false,
                };
                from_ms < fault.at_ms + blocks_for_ms && from_ms + column_ms + wait_ms > fault.at_ms
            })
        };
        let columns = self
            .failures
            .over_time
            .iter()
            .flat_map(|(code, counts)| (0..).zip(counts).map(move |one| (code, one)));
        columns
            .filter(|(code, (at, _))| is_explained(code, at * column_ms))
            .map(|(_, (_, count))| count)
            .sum()
    }

    /// The share of acquisitions that may fail within the run's bounds.
    fn refusable_share(&self) -> f64 {
        1.0 - self.bounds.min_granted.max(if self.bounds.max_p99_us.is_some() { 0.99 } else { 0.0 })
    }

    fn refusals(&self, codes: &[&str]) -> u64 {
        codes.iter().filter_map(|code| self.failed.get(*code)).sum()
    }

    fn are_most_refusals(&self, codes: &[&str]) -> bool {
        self.refusals(codes) >= self.attempted.saturating_sub(self.granted).div_ceil(2).max(1)
    }

    /// Whether there was no majority for so long that too many acquisitions gave up.
    pub fn were_servers_down(&self) -> bool {
        let Parameters { wait_ms, duration_ms, .. } = self.parameters;
        let servers = self.servers.as_deref().unwrap_or_default();
        let outages = servers.iter().flat_map(|server| &server.outages);
        let mut changes_ms: Vec<u64> = outages.flat_map(|outage| [outage.start_ms, outage.end_ms]).collect();
        changes_ms.sort_unstable();
        let (mut since, mut refusing_ms) = (None, 0);
        for at_ms in changes_ms {
            let current = servers.iter().filter_map(|server| {
                server.outages.iter().find(|outage| (outage.start_ms..outage.end_ms).contains(&at_ms))
            });
            if current.clone().count() * 2 > servers.len() {
                let may_be_stall = current.clone().any(|outage| outage.cause != Outage::BROKEN);
                since.get_or_insert((at_ms, if may_be_stall { STALL_MS_MAX } else { 0 }));
            } else if let Some((since_ms, stall_ms)) = since.take() {
                // A wait helps only if the servers come back.
                let bridged_ms = if at_ms < duration_ms { wait_ms } else { 0 };
                refusing_ms += (at_ms - since_ms).saturating_sub(bridged_ms.max(stall_ms));
            }
        }
        refusing_ms as f64 > duration_ms as f64 * self.refusable_share()
    }
}
