//! What must hold in every state, and which events must occur.

use crate::rules::{Rules, Tokens};
use crate::state::{Answer, CLIENTS, Column, ENDPOINTS, Op, Phase, Request, Slot, State, Won};

/// The properties' names, as shown in results.
pub const EXCLUSION: &str = "no two valid leases on one name";
/// An expired lease never becomes valid again after another client has got it.
pub const LATCHED: &str = "only the lease granted last is valid";
/// Tokens are unique, and grow in the order of the grants.
pub const ORDER: &str = "tokens are unique and follow real time";
/// A stale holder has a smaller token than the current holder.
pub const FENCE: &str = "a stale holder has the smaller token";
/// The lock can be granted again from every state.
pub const PROGRESS: &str = "the lock can be granted again";

pub(crate) fn exclusion(rules: &Rules, state: &State) -> bool {
    // Without reliable clocks, no lease is valid.
    !rules.timed() || state.clients.iter().filter(|client| client.has_valid_lease()).count() <= 1
}

pub(crate) fn latched(rules: &Rules, state: &State) -> bool {
    let granted_last = |place| state.last.is_some_and(|last| usize::from(last) == place);
    let mut clients = state.clients.iter().enumerate();
    !rules.timed() || clients.all(|(place, client)| !client.has_valid_lease() || granted_last(place))
}

/// Whether the valid holder has the largest token of all that act, so that a resource can reject the others.
pub(crate) fn fence(rules: &Rules, state: &State) -> bool {
    let acts = |phase| phase == Phase::Held;
    let tokened = rules.tokens != Tokens::Off && rules.timed();
    !tokened
        || state.clients.iter().filter(|client| client.has_valid_lease()).all(|holder| {
            let stale = state.clients.iter().filter(|client| acts(client.phase) && !client.has_valid_lease());
            stale.into_iter().all(|other| other.token < holder.token)
        })
}

/// Whether a new client can get the lock, with the largest token, after things have calmed down: clients
/// stop, pending requests run, and time passes.
pub(crate) fn progress(rules: &Rules, state: &State) -> bool {
    let mut calm = *state;
    for client in 0..CLIENTS {
        match calm.clients[client].phase {
            Phase::Idle => {}
            Phase::Voting | Phase::Advancing => calm.give_up(rules, client),
            Phase::Held => calm.lose(rules, client),
        }
        for endpoint in 0..ENDPOINTS {
            while let Some(request) = calm.columns[endpoint].wires[client].take_stray(0) {
                calm.serve_last(rules, endpoint, request);
            }
        }
    }
    let longest = rules.ttls.iter().copied().max().unwrap_or(0).max(rules.grace_ttl);
    for _ in 0..longest.max(rules.quarantine) {
        for column in &mut calm.columns {
            column.endpoint.tick(rules);
        }
    }
    // A claim that stayed on one endpoint would block the lock as soon as another endpoint fails.
    if calm.columns.iter().any(|column| column.endpoint.claim.is_some()) {
        return false;
    }
    calm.clients[0].attempt += 1;
    let request = Request { op: Op::Acquire, owner: calm.owner(rules, 0), token: 0, ttl: 1 };
    let granted = |&endpoint: &usize| matches!(calm.serve_last(rules, endpoint, request), Answer::Granted(_));
    (0..ENDPOINTS).filter(granted).count() >= rules.majority()
}

/// An event that must occur in a configuration with the parameters `M` and the states `S`. An exploration without
/// it would prove nothing.
#[derive(Clone, Copy, Debug)]
pub struct Sometimes<M, S> {
    /// The name of the event.
    pub name: &'static str,
    /// Whether the event has occurred in this state.
    pub seen: fn(&M, &S) -> bool,
}

/// A client holds the lease.
pub const GRANTED: Sometimes<Rules, State> = Sometimes {
    name: "a lease is granted",
    seen: |_, state| state.clients.iter().any(|client| client.phase == Phase::Held),
};

/// A paused holder acts after its deadline while another client holds the lease.
pub const ACTING_OVERLAP: Sometimes<Rules, State> = Sometimes {
    name: "two holders act at once",
    seen: |_, state| state.clients.iter().filter(|client| client.phase == Phase::Held).count() > 1,
};

/// A client gets the lease by a hand-over.
pub const HANDED_OVER: Sometimes<Rules, State> =
    Sometimes { name: "a notification completes a majority", seen: |_, state| holds(state, Won::Told) };

/// A client gets the lease by asking again, because the notification was lost or late.
pub const UNHEARD: Sometimes<Rules, State> =
    Sometimes { name: "asking again reveals a hand-over", seen: |_, state| holds(state, Won::Unheard) };

/// A client that got the lease by a hand-over acts after its deadline, while another client holds the lease.
pub const GIVEN_TO_STALE_HOLDER: Sometimes<Rules, State> = Sometimes {
    name: "a stale holder by hand-over acts",
    seen: |rules, state| (ACTING_OVERLAP.seen)(rules, state) && holds(state, Won::Told),
};

fn holds(state: &State, won: Won) -> bool {
    state.clients.iter().any(|client| client.phase == Phase::Held && client.won == won)
}

/// A holder has the lock on an endpoint that answered its renewal with "held".
pub const CLAIMED: Sometimes<Rules, State> = Sometimes {
    name: "a claim is granted",
    seen: |rules, state| {
        let owner = state.owner(rules, 0);
        let is_claimed = |column: &Column| {
            let was_refused = column.wires[0].slots.contains(&Slot::Answered(Answer::Held));
            was_refused && column.endpoint.lock.is_some_and(|lock| lock.owner == owner)
        };
        state.clients[0].has_valid_lease() && state.columns.iter().any(is_claimed)
    },
};

/// A client succeeds with its last attempt.
pub const RETRIED: Sometimes<Rules, State> = Sometimes {
    name: "a retry is granted",
    seen: |rules, state| {
        let last = rules.attempts[0];
        state.clients[0].phase == Phase::Held && state.clients[0].attempt == last
    },
};

/// A client's last renewal has extended its deadline.
pub const RENEWED: Sometimes<Rules, State> = Sometimes {
    name: "a renewal extends the deadline",
    seen: |rules, state| {
        let Rules { renewals, ttls, .. } = *rules;
        let longest = ttls.iter().copied().max().unwrap_or(0);
        let holder = &state.clients[0];
        holder.has_valid_lease()
            && holder.renewals == renewals[0]
            && holder.left + 1 >= rules.validity(longest)
    },
};

/// A lease depends on grace locks alone.
pub const DEGRADED: Sometimes<Rules, State> = Sometimes {
    name: "a lease depends on grace locks",
    seen: |_, state| {
        let unlocked = state.columns.iter().all(|column| column.endpoint.lock.is_none());
        unlocked && state.clients.iter().any(|client| client.has_valid_lease() && client.degraded)
    },
};

/// A second token is handed out.
pub const TOKENS: Sometimes<Rules, State> = Sometimes {
    name: "two tokens are handed out",
    seen: |_, state| state.clients.iter().any(|client| client.phase == Phase::Held && client.floor > 0),
};
