//! Compares the clocks of a move's new members with those of the old ones. New members lack the token counters, so only their
//! clocks keep tokens growing.

use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::clocks::ClockOffset;
use leasehold_proto::membership::join::{JoinRequest, SetId, SetRecord};
use leasehold_proto::membership::set_move::SetMove;

use super::AdminError;
use super::servers::Servers;
use crate::endpoint::AdminEndpoint;

/// An endpoint's clock.
#[derive(Clone)]
struct Reading {
    endpoint: Arc<dyn AdminEndpoint>,
    set: Option<SetId>,
    clock: ClockOffset,
}

impl Reading {
    /// How far this clock may be ahead of another, in whole seconds.
    fn lead_s(&self, other: &Self) -> i64 {
        let error_us = (self.clock.error_us + other.clock.error_us).cast_signed();
        (self.clock.us - other.clock.us + error_us) / 1_000_000
    }
}

/// The clock of a set's majority. A member whose clock is far from the others' does not vote, and so draws no tokens.
fn median(mut set: Vec<Reading>) -> Option<Reading> {
    set.sort_by_key(|reading| reading.clock.us);
    let middle = set.len().checked_sub(1)? / 2;
    set.into_iter().nth(middle)
}

impl Servers {
    /// Checks that the quarantine of the set `new` covers the lag of its clocks. These endpoints are those of the move that
    /// answer. Returns a warning if tokens may fall although the move can go on.
    pub(super) async fn check_clocks(
        &self,
        command: &SetMove,
        new: &SetRecord,
    ) -> Result<Option<String>, AdminError> {
        let own = self.read_clocks().await;
        let mut old_sets = Vec::new();
        for set in command.old_sets() {
            old_sets.extend(self.granting_clocks(set, &own, |reading| reading.set == Some(set.set)).await);
        }
        let is_member =
            |reading: &Reading| new.members.iter().any(|member| *member.address == *reading.endpoint.label());
        let new_sets = self.granting_clocks(new, &own, is_member).await;

        let lag_s_max = i64::from(command.clock_lag_ms_max() / 1_000);
        let by_time = |reading: &Reading| reading.clock.us;
        let fastest = old_sets.iter().flatten().cloned().max_by_key(by_time);
        let old = old_sets.into_iter().filter_map(median).max_by_key(by_time);
        let slowest = new_sets.into_iter().filter_map(median).min_by_key(by_time);
        let (Some(fastest), Some(old), Some(slowest)) = (fastest, old, slowest) else {
            return Ok(Some(format!(
                "no old member tells its clock: fencing tokens fall if the new members' clocks are over {lag_s_max} s behind it"
            )));
        };
        let lag_s = old.lead_s(&slowest);
        if lag_s >= lag_s_max {
            let reason = format!(
                "its clock is {lag_s} s behind that of {}, and the quarantine covers less than {lag_s_max} s, so fencing tokens \
                 would fall. Correct the new members' clocks. If the old ones are ahead, correct those, or switch them off and \
                 name them in --gone; resources then refuse new tokens for up to {lag_s} s",
                old.endpoint.label()
            );
            return Err(AdminError::Endpoint { endpoint: slowest.endpoint.label().to_owned(), reason });
        }
        let lead_s = fastest.lead_s(&slowest);
        Ok((lead_s >= lag_s_max).then(|| {
            let label = fastest.endpoint.label();
            format!("the clock of {label} is {lead_s} s ahead: if it has voted so, fencing tokens fall for up to that long")
        }))
    }

    /// The clocks of each set that grants under this record. `has_record` picks the record's endpoints from `own`.
    async fn granting_clocks(
        &self,
        record: &SetRecord,
        own: &[Reading],
        has_record: impl Fn(&Reading) -> bool,
    ) -> Vec<Vec<Reading>> {
        let members: Vec<Reading> = own.iter().filter(|reading| has_record(reading)).cloned().collect();
        let (Some(list), Some(member)) = (&record.list, members.first()) else { return vec![members] };
        let directory = Self { endpoints: vec![Arc::clone(&member.endpoint)], ..self.clone() };
        join_all(directory.of_list(list).iter().map(Self::read_clocks)).await
    }

    /// The clock of each endpoint that answers.
    async fn read_clocks(&self) -> Vec<Reading> {
        let read = async |endpoint: &Arc<dyn AdminEndpoint>| {
            let (sent, reply, received) = self.ask_timed(endpoint, &JoinRequest::Look).await;
            let reply = reply.ok()?;
            let clock = ClockOffset::new(received, reply.server_time_us, received.ns_since(sent) / 1_000);
            Some(Reading {
                endpoint: Arc::clone(endpoint),
                set: reply.record.map(|record| record.set),
                clock,
            })
        };
        join_all(self.endpoints.iter().map(read)).await.into_iter().flatten().collect()
    }
}
