//! Releases arrivals when they are due.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::yield_now;

use crate::plan::Arrival;
use crate::system::clock::{merge_sleeps, now_ns, sleep_until};
use crate::system::process::wait_for_turns;

/// How late sleeps typically end. This last part is spent in a busy loop; a longer one would take a core away
/// from the servers.
const SPIN_NS: u64 = 60_000;
/// Up to the first of these rates, every timer has a wake-up of its own. From the second on, they are merged most.
const MERGING_PER_S: (f64, f64) = (1_000.0, 6_000.0);
/// The most by which merging delays a timer.
const SPACING_NS_MAX: f64 = 250_000.0;
/// How often the merging follows the rate.
const ADJUST_EVERY_NS: u64 = 100_000_000;

/// By how much timers may be merged at this rate. A wake-up costs more than the work for an arrival, and at high rates,
/// that time would be missing for the lock.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is clamped")]
pub(crate) fn spacing_ns(rate_per_s: f64) -> u64 {
    let (from_per_s, to_per_s) = MERGING_PER_S;
    (((rate_per_s - from_per_s) / (to_per_s - from_per_s)).clamp(0.0, 1.0) * SPACING_NS_MAX) as u64
}

/// Passes each arrival to `offer` at `start_ns` plus its due time. Late arrivals are released at once, and
/// keep their due times.
///
/// `rate_at` gives this machine's arrivals per second at a due time.
pub(crate) async fn release(
    arrivals: impl Iterator<Item = Arrival>,
    start_ns: u64,
    rate_at: impl Fn(u64) -> f64,
    mut offer: impl FnMut(Arrival),
) {
    let (mut spin_ns, mut adjust_at_ns) = (SPIN_NS, 0);
    let is_process = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
    for arrival in arrivals {
        if arrival.due_ns >= adjust_at_ns {
            let spacing_ns = spacing_ns(rate_at(arrival.due_ns));
            merge_sleeps(spacing_ns);
            spin_ns = SPIN_NS.saturating_sub(spacing_ns);
            adjust_at_ns = arrival.due_ns + ADJUST_EVERY_NS;
        }
        // Thousands of interruptions a second slow the lock and the servers down, and an arrival needs those next. This
        // task moves between the threads, so each of them follows.
        wait_for_turns(is_process && spin_ns < SPIN_NS);
        let due_ns = start_ns.saturating_add(arrival.due_ns);
        sleep_until(due_ns.saturating_sub(spin_ns)).await;
        while now_ns() < due_ns {
            yield_now().await;
        }
        offer(arrival);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn arrivals(count: u64, gap_ns: u64) -> impl Iterator<Item = Arrival> {
        (0..count).map(move |index| Arrival { due_ns: index * gap_ns, ..Arrival::default() })
    }

    #[tokio::test]
    async fn no_arrival_is_released_before_its_time() {
        let start_ns = now_ns() + 1_000_000;
        // The second half has merged timers.
        let rate_at = |due_ns| if due_ns < ADJUST_EVERY_NS { 500.0 } else { 12_000.0 };
        let mut in_time = 0;
        let offer = |arrival: Arrival| in_time += u32::from(now_ns() >= start_ns + arrival.due_ns);
        release(arrivals(300, 700_000), start_ns, rate_at, offer).await;
        assert_eq!(in_time, 300);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_threads_of_any_lock_wait_for_their_turn_only_at_high_rates() {
        let waits = || {
            use procfs_core::{FromRead as _, process::Stat};
            Stat::from_file("/proc/thread-self/stat").unwrap().policy
                == Some(libc::SCHED_BATCH.cast_unsigned())
        };
        for threads in [1, 2] {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(threads).build().unwrap();
            let pacing = runtime.spawn(async move {
                let (mut seen, rate_at) =
                    (Vec::new(), |due_ns| if due_ns == ADJUST_EVERY_NS { 6_000.0 } else { 500.0 });
                release(arrivals(3, ADJUST_EVERY_NS), 0, rate_at, |_| seen.push(waits())).await;
                seen
            });
            assert_eq!(runtime.block_on(pacing).unwrap(), [false, true, false]);
        }
    }

    #[test]
    fn timers_are_merged_only_at_high_rates_and_by_a_quarter_of_a_millisecond_at_most() {
        assert_eq!(
            [500.0, 1_000.0, 3_500.0, 12_000.0, 1e6].map(spacing_ns),
            [0, 0, 125_000, 250_000, 250_000]
        );
    }

    #[tokio::test]
    async fn what_is_overdue_goes_out_at_once() {
        let (an_hour_ago_ns, mut due) = (now_ns().saturating_sub(3_600_000_000_000), Vec::new());
        let releasing =
            release(arrivals(3, 1_000_000_000), an_hour_ago_ns, |_| 1.0, |arrival| due.push(arrival.due_ns));
        releasing.now_or_never().expect("it does not wait");
        assert_eq!(due, [0, 1_000_000_000, 2_000_000_000], "in order, with the times they were meant for");
    }
}
