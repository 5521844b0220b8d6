//! What must hold for any membership, and which events must occur.

use super::state::{ENDPOINTS, Mask, MembershipEndpoint, MembershipState, SETS, bit, numbers};
use super::{Membership, Plan};
use crate::properties::Sometimes;
use crate::rules::ModelMutation;

/// A set that did not exist initially grants a lease.
pub const NEW_SET: Sometimes<Membership, MembershipState> = Sometimes {
    name: "a new set grants a lease",
    seen: |_, state| state.leases.iter().any(|lease| lease.left > 0 && lease.set > 1),
};

/// Endpoints that lost their data vote again.
pub const RETURNED: Sometimes<Membership, MembershipState> = Sometimes {
    name: "endpoints that lost their data vote again",
    seen: |model, state| {
        let lost = state.endpoints.iter().filter(|endpoint| endpoint.votes() && endpoint.disk.set == 0);
        state.faults[0] == model.faults[0] && lost.count() >= usize::from(model.faults[0].min(2))
    },
};

/// At most one client holds the lease.
#[must_use]
pub fn exclusion(_: &Membership, state: &MembershipState) -> bool {
    state.leases.iter().filter(|lease| lease.left > 0).count() <= 1
}

/// Whether a new client can get the lease once there are no more faults. Clients finish what they can, or a
/// final command runs to its end, even if one endpoint that it does not need is down.
#[must_use]
pub fn progress(model: &Membership, state: &MembershipState) -> bool {
    if model.last_target == 0 {
        return recovers_alone(model, *state);
    }
    let down = (0..ENDPOINTS).map(bit).filter(|down| model.last_target & down == 0);
    down.chain([0]).all(|down| recovers_by_command(model, *state, down))
}

fn recovers_by_command(model: &Membership, mut calm: MembershipState, down: Mask) -> bool {
    for endpoint in numbers(down) {
        // Nobody can see what this endpoint holds.
        calm.endpoints[endpoint] = MembershipEndpoint::default();
    }
    let last = SETS - 1;
    let all = model.visible(&calm).max_by_key(|seen| seen.count_ones()).unwrap_or(0);
    let one_each = model.visible(&calm).filter(|_| model.breaks(ModelMutation::OneSetPerMove));
    one_each.chain([all]).any(|seen| {
        let mut calm = calm;
        model.begin(&mut calm, last, seen);
        for endpoint in (0..ENDPOINTS).filter(|&endpoint| bit(endpoint) & down == 0) {
            model.move_to(&mut calm, last, endpoint);
        }
        for endpoint in numbers(down) {
            model.gone(&mut calm, last, endpoint);
        }
        model.decide(&mut calm, last);
        for endpoint in numbers(model.last_target) {
            model.start(&mut calm, last, endpoint);
        }
        grants(model, calm, last)
    })
}

fn recovers_alone(model: &Membership, mut calm: MembershipState) -> bool {
    let sets = if model.living == 0 { 2..SETS - 1 } else { 1..SETS - 1 };
    for set in sets.clone() {
        for endpoint in numbers(model.members(set)) {
            if let Some(Plan::First(_)) = model.plan(set) {
                model.accept(&mut calm, set, endpoint);
            }
        }
        model.decide(&mut calm, set);
        for endpoint in numbers(model.members(set)) {
            model.start(&mut calm, set, endpoint);
        }
        for endpoint in 0..ENDPOINTS {
            if model.see_blank(&mut calm, 0, endpoint).is_some() {
                numbers(model.members(set)).for_each(|member| {
                    model.see_member(&mut calm, 0, member);
                });
                model.give_back(&mut calm, 0);
            }
        }
    }
    sets.into_iter().any(|set| grants(model, calm, set))
}

/// Whether a majority of the set votes after all quarantines and locks have ended.
fn grants(model: &Membership, mut calm: MembershipState, set: usize) -> bool {
    (0..model.longest_ttl()).for_each(|_| model.tick(&mut calm));
    let votes = |&endpoint: &usize| {
        let endpoint = calm.endpoints[endpoint];
        endpoint.votes() && endpoint.lock.is_none() && usize::from(endpoint.record.set) == set
    };
    model.members(set) != 0 && model.majority(set, (0..ENDPOINTS).filter(votes).map(bit).sum())
}
