//! The part of a diagnosis that is about a server's memory: evictions, the function library's share, and shortage.
//!
//! The library's share includes Lua's garbage, and about 5 KB for each namespace until the server restarts. The library
//! frees expired locks only while clients call it.

use leasehold_proto::advice::Action;
use leasehold_proto::remedy;

use super::finding::{Checkup, Finding, redis_cli};
use crate::endpoint::{eviction_policy, field};
use crate::status::{MORE_ROOM_FOR_JOBS, cost_of_cache};

/// The highest acceptable memory usage, in percent.
const USED_PERCENT_MAX: u64 = 90;
/// The first Redis that counts the memory of functions towards `maxmemory`. Valkey calls itself 7.2, and does not.
const COUNTED_SINCE: [u32; 2] = [7, 4];

/// `info` is the server's reply to `INFO`.
pub(super) fn check_memory(checkup: &Checkup, info: &str, findings: &mut Vec<Finding>) {
    let number = |name| field(info, name).and_then(|value| value.parse::<u64>().ok()).unwrap_or_default();
    let (used, most, library) =
        (number("used_memory"), number("maxmemory"), number("used_memory_vm_functions"));
    let version = field(info, "redis_version")
        .unwrap_or_default()
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    let is_counted = version.ge(COUNTED_SINCE);
    let holds = format!("its function libraries hold {}, which nothing evicts", megabytes(library));
    let (policy, endpoint) = (eviction_policy(info), &checkup.endpoint);
    if let Some(policy) = policy {
        let limit = if is_counted { "as a part of" } else { "on top of" };
        let cost = cost_of_cache(policy, endpoint.label());
        findings.push(Finding::advice(
            checkup,
            format!("{cost}; {holds}, {limit} its maxmemory of {}", megabytes(most)),
            remedy!["if you can, ", Action::StopEvicting, "; see docs/caches.md"],
        ));
    }
    if let Ok(left_ms @ 1..) = checkup.reply.as_ref().map(|reply| reply.uncopied_start_ms) {
        let finding = format!(
            "its memory had no room for the start of a job, so for up to {} more minutes a loss of keys may repeat or skip jobs",
            left_ms.div_ceil(60_000)
        );
        findings.push(Finding::advice(checkup, finding, MORE_ROOM_FOR_JOBS));
    }
    // A cache is meant to be full, as long as it finds keys to evict.
    let makes_room = policy.is_some() && !checkup.is_out_of_memory;
    if most > 0 && used >= most / 100 * USED_PERCENT_MAX && !makes_room {
        let setting = format!("maxmemory {}mb", (most.max(used) >> 20).max(1) * 2);
        let raise = Action::Configure(redis_cli(checkup, ""), setting.into());
        let remedy = if is_counted && library >= most / 4 {
            remedy![holds, ", such as leasehold's locks, jobs and wait queues; raise the limit: ", raise]
        } else {
            remedy!["find out what else is kept there, or raise it: ", raise]
        };
        let percent = used.saturating_mul(100) / most;
        findings.push(Finding::fault(
            checkup,
            format!("its memory is {percent} % full; when it is full, it grants nothing"),
            remedy,
        ));
    }
}

fn megabytes(bytes: u64) -> String {
    let tenths = bytes.saturating_mul(10).div_ceil(1 << 20);
    format!("{}.{} MB", tenths / 10, tenths % 10)
}
