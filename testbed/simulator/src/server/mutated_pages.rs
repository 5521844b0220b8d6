//! Mutations of catching up: a server serves other pages, or takes them differently.

use std::collections::BTreeSet;
use std::sync::Arc;

use leasehold_proto::membership::page::{CarriedPage, Note, NoteKind};
use leasehold_proto::server::store::{Notes, Store};
use leasehold_proto::{JoinReply, JoinRequest, ProcessId};

use super::Server;
use crate::mutation::SimMutation;

/// What these mutations remember.
#[derive(Default)]
pub(super) struct MutatedPages {
    /// The keys of the locks that pages leave out.
    omitted: BTreeSet<String>,
    /// The process that has given its first turn early.
    hastened: Option<ProcessId>,
}

impl Server {
    pub(super) fn join_with_mutated_pages(
        &mut self,
        mutation: SimMutation,
        request: &JoinRequest,
        time_us: u64,
    ) -> Result<JoinReply, Arc<str>> {
        let mut request = request.clone();
        match (mutation, &mut request) {
            (SimMutation::BarredReturns, _) => self.store.forget_barred(&self.space),
            (SimMutation::PageBeforeRoster, JoinRequest::Propose(_)) => {
                let earlier = self.earlier.back().map(|(_, store)| self.locks_of(store, time_us));
                self.mutated.omitted = &self.locks_of(&self.store, time_us) - &earlier.unwrap_or_default();
            }
            (SimMutation::PageWithLaterLocks, JoinRequest::ReadPage { .. }) => {
                let mut unsealed = self.store.clone();
                unsealed.votes_mut(&self.space).into_iter().for_each(|votes| votes.tokens.sealed = u64::MAX);
                let mut reply = self.store.join(&self.space, &request, time_us)?;
                if let Some((page, all)) =
                    reply.page.as_mut().zip(unsealed.join(&self.space, &request, time_us)?.page)
                {
                    (page.next, page.notes) = (all.next, all.notes);
                }
                return Ok(reply);
            }
            (_, JoinRequest::WritePage(carried)) => self.change_page(mutation, carried, time_us),
            _ => {}
        }
        let mut reply = self.store.join(&self.space, &request, time_us)?;
        if let Some(page) = &mut reply.page {
            page.notes.retain(|note| !self.mutated.omitted.contains(&self.key_of(note)));
        }
        match mutation {
            SimMutation::BarredReturns => reply.barred.clear(),
            SimMutation::OutlastedIgnored => reply.roster.iter_mut().for_each(|own| own.outlasted_ms.fill(0)),
            SimMutation::NoTurns => reply.lack.iter_mut().for_each(|lack| lack.turn_ms = 0),
            SimMutation::NoSettlingTime if self.mutated.hastened != Some(reply.process) => {
                let has_turn = request == JoinRequest::TakeTurn;
                reply.lack.iter_mut().for_each(|lack| lack.turn_ms = (!has_turn).into());
                self.mutated.hastened = has_turn.then_some(reply.process);
            }
            _ => {}
        }
        Ok(reply)
    }

    /// Changes a page that this server is about to copy.
    fn change_page(&mut self, mutation: SimMutation, carried: &mut CarriedPage, time_us: u64) {
        let notes = &mut carried.page.notes;
        match mutation {
            SimMutation::PagesWithoutLocks => notes.retain(|note| note.kind != NoteKind::Lock),
            SimMutation::RevocationsNotPassedOn => notes.retain(|note| note.kind != NoteKind::Revocation),
            SimMutation::TokensNotPassedOn => carried.page.sealed = 0,
            SimMutation::QuarantineNotPassedOn | SimMutation::ReturnIgnoresQuarantines => carried.wait_ms = 0,
            SimMutation::CopiesNotPassedOn => {
                let keys = Vec::from_iter(notes.iter().map(|note| self.key_of(note)));
                self.mutated.omitted.extend(keys);
            }
            SimMutation::OneOwnerPerName => {
                let locks = self.locks_of(&self.store, time_us);
                notes.retain(|note| !locks.contains(&self.key_of(note)));
            }
            SimMutation::OneSourceSuffices => {
                let own =
                    self.store.join(&self.space, &JoinRequest::Look, time_us).map(|reply| reply.process);
                let first = carried.entries.iter().find(|entry| own != Ok(entry.process));
                if first.is_some_and(|first| first.process != carried.source) {
                    notes.clear();
                }
            }
            SimMutation::OvertakingReleaseForgotten => {
                self.store
                    .votes_mut(&self.space)
                    .into_iter()
                    .for_each(|votes| votes.released = Notes::default());
            }
            _ => {}
        }
    }

    fn key_of(&self, note: &Note) -> String {
        self.space.lock_prefix() + &note.name
    }

    fn locks_of(&self, store: &Store, time_us: u64) -> BTreeSet<String> {
        store.list(&self.space, time_us).into_iter().collect()
    }
}
