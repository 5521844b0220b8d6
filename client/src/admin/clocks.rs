//! Compares the clocks of a move's new members with each other, and with those of the old ones. New members lack the token counters, so only their
//! clocks keep tokens growing.

use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::clocks::ClockOffset;
use leasehold_proto::membership::MembershipError;
use leasehold_proto::membership::join::{JoinRequest, SetId, SetRecord};
use leasehold_proto::membership::set_move::SetMove;

use super::AdminError;
use super::servers::Servers;
use crate::endpoint::AdminEndpoint;
use crate::system::clock;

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
    /// Checks that the set `new` can vote, and that its tokens grow. These endpoints are those of the move that answer. Returns
    /// warnings if the move can go on.
    pub(super) async fn check_clocks(
        &self,
        command: &SetMove,
        new: &SetRecord,
    ) -> Result<Vec<String>, AdminError> {
        let own = self.read_clocks().await;
        let mut old_sets = Vec::new();
        for set in command.old_sets() {
            old_sets.extend(self.granting_clocks(set, &own, |reading| reading.set == Some(set.set)).await);
        }
        let is_member =
            |reading: &Reading| new.members.iter().any(|member| *member.address == *reading.endpoint.label());
        let members: Vec<Reading> = own.iter().filter(|reading| is_member(reading)).cloned().collect();
        let new_sets = self.granting_clocks(new, &own, is_member).await;

        let mut warnings = Vec::from_iter(Self::check_lag(command, old_sets, new_sets.clone())?);
        for set in new_sets.iter().chain([&members]) {
            warnings.extend(self.check_agreement(set)?);
        }
        Ok(warnings)
    }

    /// Checks by a client's rule that clocks keep no majority of a set from voting. Returns a warning for each that will not vote.
    fn check_agreement(&self, set: &[Reading]) -> Result<Vec<String>, AdminError> {
        let own = ClockOffset::new(self.clock.now(), clock::wall_us(), 0);
        let wrong = set.iter().filter_map(|one| {
            let others = set.iter().filter(|other| !Arc::ptr_eq(&other.endpoint, &one.endpoint));
            let ahead_s = one.clock.ahead_of_all_s(others.map(|other| other.clock).chain([own]))?;
            Some((one.endpoint.label(), MembershipError::Clock { ahead_s }.trouble().problem))
        });
        let wrong = Vec::from_iter(wrong);
        if set.is_empty() || set.len() - wrong.len() > set.len() / 2 {
            let warning = |(label, problem)| format!("{label} will not vote, because {problem}; correct it");
            return Ok(wrong.into_iter().map(warning).collect());
        }
        let others: String =
            wrong[1..].iter().flat_map(|(label, problem)| ["; ", label, ": ", problem]).collect();
        let reason =
            format!("{}{others}. So no majority of the new set would vote: correct the clocks", wrong[0].1);
        Err(AdminError::Endpoint { endpoint: wrong[0].0.to_owned(), reason })
    }

    /// Checks that the move's quarantine covers the lag of the new sets' clocks. Returns a warning if tokens may fall although the move
    /// can go on.
    fn check_lag(
        command: &SetMove,
        old_sets: Vec<Vec<Reading>>,
        new_sets: Vec<Vec<Reading>>,
    ) -> Result<Option<String>, AdminError> {
        let lag_s_max = i64::from(command.clock_lag_ms_max() / 1_000);
        let by_time = |reading: &Reading| reading.clock.us;
        let has_silent_set = old_sets.iter().any(Vec::is_empty);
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
        if has_silent_set && lead_s < lag_s_max {
            return Ok(Some(format!(
                "no member of one old set tells its clock: fencing tokens fall if the new members' clocks are over {lag_s_max} s behind it"
            )));
        }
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
