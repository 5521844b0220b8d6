//! Remembers the last record that each endpoint has shown, and which of its members the client's list did not lead to.
//!
//! A client whose list is out of date finds its servers empty sooner or later, while the other members still vote. By then no record
//! is left to tell it so.

use super::join::{Member, SetRecord};
use crate::quorum::EndpointId;

#[derive(Clone, Debug, Default)]
pub(super) struct Sightings(Vec<Sighting>);

#[derive(Clone, Debug)]
struct Sighting {
    record: SetRecord,
    /// The endpoints whose last record this is.
    shown_by: Vec<EndpointId>,
    /// The members to which no endpoint has led since the record was first shown.
    unlisted: Vec<Member>,
}

impl Sightings {
    /// Handles a record that an endpoint shows. Older data that comes back changes nothing.
    pub(super) fn see(&mut self, endpoint: EndpointId, record: &SetRecord) {
        for last in &mut self.0 {
            while let Some((member, generation)) = record.replacement_beyond(&last.record) {
                last.record.replace(member, generation);
                last.unlisted.retain(|other| other.id != member.id);
                last.unlisted.push(member.clone());
            }
        }
        let is_current = |last: &SetRecord| last.set == record.set || last.from.contains(&record.set);
        if self.0.iter().any(|last| last.shown_by.contains(&endpoint) && is_current(&last.record)) {
            return;
        }
        self.0.iter_mut().for_each(|last| last.shown_by.retain(|other| *other != endpoint));
        self.0.retain(|last| !last.shown_by.is_empty());
        match self.0.iter_mut().find(|known| known.record.set == record.set) {
            Some(known) => known.shown_by.push(endpoint),
            None => self.0.push(Sighting {
                record: record.clone(),
                shown_by: vec![endpoint],
                unlisted: record.members.clone(),
            }),
        }
    }

    /// Notes the members to which the list leads at present.
    pub(super) fn note_listed(&mut self, is_listed: impl Fn(&SetRecord, &Member) -> bool) {
        for Sighting { record, unlisted, .. } in &mut self.0 {
            unlisted.retain(|member| !is_listed(record, member));
        }
    }

    /// A set with a member to which the list has never led, unless another record replaces that set.
    pub(super) fn beyond_list(&self) -> Option<&SetRecord> {
        let is_replaced =
            |record: &SetRecord| self.0.iter().any(|later| later.record.from.contains(&record.set));
        let beyond = self.0.iter().filter(|last| !last.unlisted.is_empty());
        beyond.map(|last| &last.record).find(|record| !is_replaced(record))
    }
}
