//! Servers that are only their replies to a join, so that a test can put them into any state. `servers.rs` has whole ones.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::{JoinReply, JoinRequest, MemberId, Peer, SetRecord};

use crate::support::{at_ms, id, in_roster};

/// Servers by address. They follow the library's rules for joining, but without quarantines, and all agree on one roster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Servers {
    pub(crate) servers: BTreeMap<&'static str, JoinReply>,
    blank: u64,
}

impl Servers {
    pub(crate) fn start(addresses: &[&'static str]) -> Self {
        let mut servers = Self::default();
        for address in addresses {
            servers.lose_data(address);
        }
        servers
    }

    pub(crate) fn lose_data(&mut self, address: &'static str) {
        self.blank += 1;
        let reply = JoinReply::blank(MemberId::new(self.blank));
        self.servers.insert(address, reply);
    }

    pub(crate) fn join(&mut self, address: &str, request: &JoinRequest) -> JoinReply {
        let server = self.servers.get_mut(address).expect("a server at this address");
        let votes =
            |server: &JoinReply, record: &SetRecord| Some(format!("{}:{}", record.set, server.id).into());
        match request {
            JoinRequest::Accept { id, record }
                if server.id == *id
                    && server.record.as_ref().is_none_or(|old| record.from.contains(&old.set)) =>
            {
                (server.record, server.voter) = (Some(record.clone()), None);
            }
            JoinRequest::Return { now, id, record, .. } if server.record.is_none() && server.id == *now => {
                server.id = *id;
                server.record = Some(record.clone());
                server.voter = votes(server, record);
            }
            JoinRequest::Start { set, .. } => {
                if let Some(record) = server.record.clone().filter(|record| record.set == *set) {
                    server.voter = votes(server, &record);
                }
            }
            JoinRequest::Locate { id, address, .. } => {
                server.peers.push(Peer { id: *id, addresses: vec![Arc::clone(address)] });
            }
            JoinRequest::Abandon { set }
                if server.voter.is_none()
                    && server.record.as_ref().is_some_and(|record| record.set == *set) =>
            {
                self.blank += 1;
                server.id = MemberId::new(self.blank);
                server.record = None;
            }
            _ => {}
        }
        in_roster(server.clone())
    }
}

/// A client with this list.
pub(crate) struct Client {
    pub(crate) membership: Membership,
    list: Vec<&'static str>,
}

impl Client {
    pub(crate) fn new(list: &[&'static str]) -> Self {
        let addresses = list.iter().map(|&address| Arc::from(address)).collect();
        Self { membership: Membership::new(addresses, 10_000), list: list.to_vec() }
    }

    /// Looks at these servers of the list, whatever is due.
    pub(crate) fn look(&mut self, servers: &mut Servers, places: Range<usize>) {
        for place in places {
            let reply = servers.join(self.list[place], &JoinRequest::Look);
            self.membership.handle_join(at_ms(0), at_ms(0), id(place), JoinRequest::Look, reply);
        }
    }

    /// Makes the call that is due at each endpoint, if any.
    pub(crate) fn call(&mut self, servers: &mut Servers, ms: u64) {
        for (place, address) in self.list.iter().enumerate() {
            if let NextStep::Join(request) = self.membership.next_step(at_ms(ms), id(place)) {
                let reply = servers.join(address, &request);
                self.membership.handle_join(at_ms(ms), at_ms(ms), id(place), request, reply);
            }
        }
    }

    /// Makes all calls that are due. Returns which endpoints vote, and why the others do not.
    pub(crate) fn settle(&mut self, servers: &mut Servers, ms: u64) -> Vec<Result<(), MembershipError>> {
        (0..20).for_each(|_| self.call(servers, ms));
        let outcome = |place| match self.membership.next_step(at_ms(ms), id(place)) {
            NextStep::Votes(_) => Ok(()),
            NextStep::Blocked(_, error) => Err(error),
            NextStep::Join(request) => panic!("{request:?} is still due"),
        };
        (0..self.list.len()).map(outcome).collect()
    }
}
