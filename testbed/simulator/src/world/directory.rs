//! Starts the sets that a directory lists, and carries its permits to them, as the client's router does.

use leasehold_proto::engine::{Command, DirectoryEvent, Engine, EngineParams, Permit};
use leasehold_proto::membership::directory::PERMIT_MS;
use leasehold_proto::{Moment, validity};

use super::World;
use super::host::engine_params;
use crate::mutation::SimMutation;
use crate::server::BEGIN_US;
use crate::time::At;

impl World<'_> {
    pub(super) fn take_directory_event(&mut self, host: usize, event: &DirectoryEvent) {
        self.note(|_| format!("host {host}: its directory says {event:?}"));
        let is_list = matches!(event, DirectoryEvent::List(_));
        // Only one host keeps its old list, so that the others use the new one.
        if is_list && host == 0 && self.has_list(host) && self.is_mutated(SimMutation::PermitOfOtherList) {
            return;
        }
        let this = &mut self.hosts[host];
        let now = this.told;
        let permits = this.engines.handle(event, |list, servers| {
            let params = engine_params(self.plan, &this.plan, servers, this.client, this.dice.bits());
            Engine::new(now, BEGIN_US, EngineParams { ttl_ms_max: list.ttl_ms(), ..params })
                .listed_in(list.clone())
        });
        if is_list {
            let engines = &this.engines;
            for server in
                Vec::from_iter(engines.listed().iter().flat_map(|&new| engines.servers(new)).copied())
            {
                self.cut(host, server);
                self.connect(host, server, 0);
            }
        }
        for (set, permit) in permits {
            let command = Command::Permit(mutated(permit, now, self.options.mutation));
            self.drive(host, set, |engine, now| engine.handle_command(now, command));
        }
    }

    /// Whether the host takes its URL's set for a directory.
    pub(super) fn has_list(&self, host: usize) -> bool {
        !self.hosts[host].engines.listed().is_empty()
    }

    /// Whether nothing has kept the host from having a permit since this moment.
    pub(super) fn could_have_permit(&self, host: usize, since: At) -> bool {
        let since = since.minus_ms(PERMIT_MS.into());
        let votes = |&endpoint: &usize| {
            self.endpoint_was_well(endpoint, since)
                && self.voted_since(endpoint, since)
                && self.is_member(host, endpoint)
        };
        self.hosts[host].list.iter().all(votes)
    }
}

fn mutated(permit: Permit, now: Moment, mutation: Option<SimMutation>) -> Permit {
    match (mutation, permit) {
        (Some(SimMutation::PermitIgnored), Permit::Until(_)) => Permit::Until(now.plus_ms(u32::MAX.into())),
        (Some(SimMutation::PermitFromReply), Permit::Until(until)) if until != now => {
            Permit::Until(validity::deadline(now, PERMIT_MS))
        }
        _ => permit,
    }
}
