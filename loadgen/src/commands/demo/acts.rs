//! The acts of the demo, and what each says before it runs.

use leasehold::internal::durations::exactly;
use loadgen_engine::aim::{PAUSABLE_HOLD, SEARCHED_S_MAX};
use loadgen_engine::locks::{Driver, REDIS_PLAIN};
use loadgen_engine::plan::Plan;
use loadgen_record::text::{counted, length};
use loadgen_record::{Aim, CALM_ACT, LOST_SERVER_ACT, PATCH_NIGHT_ACT, WAITER_ACT};
use loadgen_report::Chart;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Crash,
    PausedHolder,
    PatchNight,
    PausedWaiter,
    Calm,
}

impl Act {
    /// In the order in which they are played.
    pub(super) const ALL: [Self; 5] =
        [Self::Crash, Self::PausedHolder, Self::PatchNight, Self::PausedWaiter, Self::Calm];

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Crash => "1. A server crashes",
            Self::PausedHolder => "2. A holder pauses",
            Self::PatchNight => "3. Patch night",
            Self::PausedWaiter => "4. A waiter pauses",
            Self::Calm => "5. Nothing fails",
        }
    }

    /// What begins its rows in the table.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Crash => "server crashes",
            Self::PausedHolder => "holder pauses",
            Self::PatchNight => "patch night",
            Self::PausedWaiter => "waiter pauses",
            Self::Calm => "no faults",
        }
    }

    /// The folder of its runs within that of the demo. `compare` reads only the act that has none.
    pub(super) const fn folder(self) -> Option<&'static str> {
        match self {
            Self::Crash => Some(LOST_SERVER_ACT),
            Self::PausedHolder => None,
            Self::PatchNight => Some(PATCH_NIGHT_ACT),
            Self::PausedWaiter => Some(WAITER_ACT),
            Self::Calm => Some(CALM_ACT),
        }
    }

    /// How often each lock runs. A difference in times needs five runs, and an adapter's times are not compared.
    pub(super) const fn turns(self, rival: Driver) -> u32 {
        match self {
            Self::Calm if rival.program.is_none() => 5,
            Self::PausedWaiter => 3,
            _ => 1,
        }
    }

    pub(super) const fn chart(self) -> Option<Chart> {
        match self {
            Self::Crash => Some(Chart::Grants),
            Self::PausedHolder => Some(Chart::Holders),
            Self::PatchNight => Some(Chart::Waits),
            Self::PausedWaiter => None,
            Self::Calm => Some(Chart::Percentiles),
        }
    }

    /// What happens in it. Of the other lock, only plain Redis is known well enough to be described.
    pub(super) fn story(self, plan: &Plan, rival: Driver) -> String {
        let (ttl, is_added) = (exactly(plan.load.ttl), plan.aim == Some(Aim::AddedLease));
        let fault_ms =
            plan.planned_for_all().first().map_or(0, |fault| (fault.end_ns - fault.start_ns) / 1_000_000);
        let added = |lease: String| {
            format!(
                " The first {SEARCHED_S_MAX} s of your load have no wanted lease {lease}, so loadgen adds one, with a rival."
            )
        };
        let (story, of_added, of_plain) = match self {
            Self::Crash => (
                format!(
                    "A server crashes under a lease with a TTL of {ttl}, and starts again after {} without its data. A \
                     double acquisition gives that name to a second holder. Then the server crashes again, and stays down.",
                    length(fault_ms)
                ),
                added("that outlasts a restart".to_owned()),
                " Plain Redis is the lock of Redis's documentation: SET NX PX on one server. With an append-only file, it \
                 would keep most locks through a crash, but not through the loss of its machine.",
            ),
            Self::PausedHolder => (
                format!(
                    "loadgen pauses {} for {}, as a garbage collector would. The name that such a node holds has a TTL of {ttl}, \
                     and another node will want it. A paused holder still writes when it wakes, and no lock can prevent that. The \
                     simulated database refuses the write if the lock gives fencing tokens.",
                    counted(plan.paused_nodes().len() as u64, "node"),
                    length(fault_ms),
                ),
                added(format!("of {} or more", exactly(PAUSABLE_HOLD))),
                " Plain Redis gives none.",
            ),
            Self::PatchNight => (
                "Each server stops cleanly, and returns after 1 s with its data. The next stops 3 s after it answers.".to_owned(),
                String::new(),
                "",
            ),
            Self::PausedWaiter => (
                format!(
                    "A node is paused while it is the first to wait for a name. leasehold hands the name to that node all \
                     the same, for half the TTL, and the other waiters get nothing meanwhile. To be short, this act has \
                     one name and a TTL of {ttl} in place of the load."
                ),
                String::new(),
                " Plain Redis has no queue, so a paused waiter just stops asking.",
            ),
            Self::Calm => (
                format!(
                    "The load runs for {} without faults, {} with each lock. A perfect queue hands over in no time, so its \
                     waits are what the load alone causes.",
                    exactly(plan.load.duration),
                    if self.turns(rival) == 1 { "once" } else { "five times by turns" },
                ),
                String::new(),
                "",
            ),
        };
        story + if rival == REDIS_PLAIN { of_plain } else { "" } + if is_added { &of_added } else { "" }
    }
}
