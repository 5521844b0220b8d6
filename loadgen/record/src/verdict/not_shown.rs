//! Why a run that found no violation has not shown that its lock is safe.
//!
//! | why | exit status |
//! |---|---|
//! | Nothing was granted. | 2, for `served`; also for any lock of a suite |
//! | An adapter's lock never used the servers, or holds lasted at most as long as the error of several machines' clocks. | 2 |
//! | A worker or a fault failed. | 4, because the run is incomplete |
//! | The run is one shard of several. | unchanged; `loadgen merge` judges the whole |
//! | No acquisition met a holder, most leases had expired at their grant, or the faults missed the leases. | 2 if `bounds.must_show_safety` is set |

use crate::text::{counted, decimal, whole};
use crate::{Objection, Parameters, Run};

/// Any request for a lock is longer, since it names the lock. A client's pings stay below that for each grant.
const REQUEST_BYTES_MIN: u64 = 16;

/// A reason why a run could not have found what it looks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    pub reason: String,
    /// Whether the run fails for it, because it pretends to be a test that it is not.
    pub fails: bool,
}

impl Doubt {
    /// The gravest doubt about a run.
    pub fn of(run: &Run) -> Option<Self> {
        let passing = |reason| Self { reason, fails: false };
        let blind = |why| format!("this run could not have found two holders, because {why}");
        // The verdict `served` fails such a run.
        let idle = match (run.granted, run.safety.exposure.of) {
            (0, _) if run.ended_in_warm_up() => Some("the run ended in its warm-up"),
            (0, 0) => Some("no acquisition was granted"),
            (0, _) => Some("no acquisition of the measured part was granted"),
            _ => None,
        };
        let idle = idle.map(|reason| passing(reason.to_owned()));
        let failing =
            || unused_servers(run).or_else(|| coarse_clocks(run)).map(|reason| Self { reason, fails: true });
        let shard = || run.shard.map(|_| "a shard sees only its own holders; use `loadgen merge`".to_owned());
        let too_light = || {
            let reason = expired_leases(run).or_else(|| no_meeting(run)).map(blind);
            let reason = reason.or_else(|| idle_faults(run)).or_else(|| run.faults_off_plan.clone())?;
            Some(Self { reason, fails: run.bounds.must_show_safety && run.has_whole_load() })
        };
        idle.or_else(failing).or_else(|| shard().or_else(|| trouble(run)).map(passing)).or_else(too_light)
    }
}

/// A worker that ends takes the last of its history with it, and a fault that fails has tested nothing.
fn trouble(run: &Run) -> Option<String> {
    let mut objections = run.invalid_codes.as_ref()?.iter().zip(&run.invalid_because);
    objections.find(|(code, _)| **code == Objection::Trouble).map(|(_, sentence)| sentence.clone())
}

fn unused_servers(run: &Run) -> Option<String> {
    let bytes = run.usage.request_bytes.as_ref()?.iter().copied().fold(0, u64::saturating_add);
    let grants = run.safety.exposure.of;
    (bytes < grants.saturating_mul(REQUEST_BYTES_MIN)).then(|| {
        format!(
            "the servers were never used, so their faults missed the lock: it sent them {} for {}. An adapter must \
             connect to the `servers` of `hello`",
            counted(bytes, "byte"),
            counted(grants, "grant"),
        )
    })
}

fn coarse_clocks(run: &Run) -> Option<String> {
    let (hold_us, margin_us) = (run.parameters.hold_us as f64, run.safety.undecided.as_ref()?.margin_us);
    (hold_us <= margin_us).then(|| {
        format!(
            "leases were held for {} ms, so no overlap could exceed the error of the machines' clocks, {} ms. Raise \
             --hold to several times that",
            decimal(hold_us / 1e3),
            decimal(margin_us / 1e3),
        )
    })
}

/// A pause can end a few leases before their holders learn of them. It does not end most.
fn expired_leases(run: &Run) -> Option<String> {
    let expired = run.safety.expired_at_grant.as_ref().filter(|expired| expired.count > expired.of / 2)?;
    Some(format!(
        "{} of {} deadlines were over at their grant. Check --ttl, and an adapter's `valid_until_ns`",
        whole(expired.count),
        whole(expired.of),
    ))
}

fn no_meeting(run: &Run) -> Option<String> {
    let never_met = run.contention.met_a_holder.as_ref()?.count == 0;
    let denser = if run.parameters.trace.is_empty() { "fewer --keys" } else { "a higher --speed" };
    never_met.then(|| format!("no acquisition met a holder. Use {denser}, or a longer --hold"))
}

fn idle_faults(run: &Run) -> Option<String> {
    let Parameters { faults, faults_cut_off, targets_left_out, .. } = &run.parameters;
    let reason = if !(faults.is_empty() && faults_cut_off.is_empty()) {
        "no lease was held during a fault. Use a longer --duration or --hold"
    } else if !targets_left_out.is_empty() {
        "no fault had a target. Use more --nodes, or change the scenario's targets"
    } else {
        return None;
    };
    (run.safety.exposure.count == 0).then(|| reason.to_owned())
}
