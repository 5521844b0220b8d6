//! A flood: thousands of acquisitions of one host at one moment. Each has a name of its own, and is released at once.

use leasehold_proto::engine::{Command, LeaseId, LeaseTerms};
use leasehold_proto::round_times::Ttl;
use leasehold_proto::{LeaseName, Renewal};

use super::engines::ROOT;
use super::{Event, World};
use crate::plan::Plan;

/// The terms of a lease whose name nobody else requests.
pub(super) fn single_use(plan: &Plan, id: LeaseId, wait_ns: u64) -> LeaseTerms {
    LeaseTerms {
        name: LeaseName::new(&format!("flood:{}", id.0)).unwrap_or_else(|error| unreachable!("{error}")),
        ttl: Ttl::Fixed { ms: plan.terms.ttl_ms_high },
        wait_ns,
        waited_ns: 0,
        renewal: Renewal::Auto,
        hold_ns_min: 0,
        hold_ns_max: None,
        outlives_revocation: false,
    }
}

impl World<'_> {
    /// Requests `count` leases, each of which waits for `wait_ns`.
    pub(super) fn flood(&mut self, host: usize, count: u64, wait_ns: u64) {
        if !self.hosts[host].runs() {
            return;
        }
        let ids: Vec<LeaseId> = (0..count).map(|_| LeaseId(self.next_serial())).collect();
        self.hosts[host].flood.extend(&ids);
        let plan = self.plan;
        self.drive(host, ROOT, |engine, now| {
            for id in ids {
                engine.handle_command(now, Command::Acquire(id, Box::new(single_use(plan, id, wait_ns))));
            }
        });
    }

    /// Handles the outcome of an acquisition, if it is part of a flood.
    pub(super) fn end_flood_request(&mut self, host: usize, lease: LeaseId) {
        if self.hosts[host].flood.remove(&lease) {
            self.queue.plan(self.now, Event::Release { host, lease });
        }
    }
}
