//! Why a run has granted too little.

use crate::text::{counted, ms, per_second, percent};
use crate::{Parameters, Run, Skew};

/// A busy machine does not silence servers for longer.
const STALL_MS_MAX: u64 = 1_000;

/// Explains why a run fell behind, unless its faults do: the leases were held for too much of the time, the servers did
/// not answer, or the lock was too slow.
pub fn overload(run: &Run) -> Option<String> {
    let beyond_any = run.grantable.filter(|_| !run.was_served()).map(|share| {
        format!(
            "Even a perfect queue would grant only {}, because names are wanted for more time than there is. Use a \
             lower {}, a shorter --hold or a longer --wait.",
            percent(Some(share)),
            run.parameters.rate_option()
        )
    });
    if !run.parameters.faults.is_empty() || !run.complete {
        return beyond_any;
    }
    if !run.parameters.trace.is_empty() {
        let advice = "Acquisitions fail if they wait longer than --wait. A --speed above 1 multiplies the load on each name.";
        return beyond_any
            .or_else(|| (!run.was_served() && !run.were_servers_down()).then(|| advice.to_owned()));
    }
    let Parameters { keys, hold_us, wait_ms, skew, duration_ms, .. } = &run.parameters;
    let (hold, wait) = (ms(Some(*hold_us as f64)), ms(Some(*wait_ms as f64 * 1e3)));
    let remedy = "Shorten --hold, or use more --keys.";
    let popular_per_s = run.offered_per_s * skew.parse::<Skew>().ok()?.largest_share(*keys);
    let possible_per_s = 1e6 / (*hold_us).max(1) as f64;
    // With a long wait, such a run grants everything in the end.
    if popular_per_s >= possible_per_s && run.lock != "none" {
        let (popular, possible) = (per_second(popular_per_s), per_second(possible_per_s));
        let outcome = if run.was_served() {
            "Waits grow for as long as this load lasts"
        } else {
            "No lock can serve this load"
        };
        return Some(format!(
            "{outcome}: the most popular name is requested {popular}, and a hold time of {hold} ms allows at most \
             {possible}. {remedy}"
        ));
    }
    let due = run.offered_per_s * *duration_ms as f64 / 1e3;
    if run.granted as f64 >= due * run.bounds.min_granted && run.was_served() {
        return None;
    }
    let failed = |reason: &str| run.failed.get(reason).copied().unwrap_or(0);
    let are_most = |count: u64| count > 0 && count >= run.attempted.saturating_sub(run.granted).div_ceil(2);
    if are_most(failed("held")) && *hold_us >= wait_ms.saturating_mul(1_000) {
        return Some(format!(
            "{} gave up while somebody held the lease: leases are held for {hold} ms, and acquisitions wait for {wait} ms. \
             Raise --wait. {remedy}",
            counted(failed("held"), "acquisition"),
        ));
    }
    if beyond_any.is_some() {
        return beyond_any;
    }
    if are_most(failed("no_quorum") + failed("unknown")) || run.were_servers_down() {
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
    (!run.is_undecided()).then(|| {
        format!(
            "The run offered more than this lock sustains here: {granted} of {offered} were granted.{advice}"
        )
    })
}

impl Run {
    /// Whether the load or the servers' outages would have kept any machine from granting enough.
    pub(super) fn could_not_be_served(&self) -> bool {
        !self.was_served() && (self.grantable.is_some() || self.were_servers_down())
    }

    /// Whether there was no majority for so long that too many acquisitions gave up.
    pub(super) fn were_servers_down(&self) -> bool {
        let servers = self.servers.as_deref().unwrap_or_default();
        let outages = servers.iter().flat_map(|server| &server.outages);
        let mut changes_ms: Vec<u64> = outages.flat_map(|outage| [outage.start_ms, outage.end_ms]).collect();
        changes_ms.sort_unstable();
        let (mut since_ms, mut refusing_ms) = (None, 0);
        for at_ms in changes_ms {
            let down = servers.iter().filter(|server| {
                server.outages.iter().any(|outage| (outage.start_ms..outage.end_ms).contains(&at_ms))
            });
            if down.count() * 2 > servers.len() {
                since_ms.get_or_insert(at_ms);
            } else if let Some(since_ms) = since_ms.take() {
                refusing_ms += (at_ms - since_ms).saturating_sub(self.parameters.wait_ms.max(STALL_MS_MAX));
            }
        }
        refusing_ms as f64 > self.parameters.duration_ms as f64 * (1.0 - self.bounds.min_granted)
    }
}
