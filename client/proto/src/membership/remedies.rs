//! Chooses the remedy for an endpoint's problem, by what all endpoints have said.

use super::address::{SERVICE, SLOT};
use super::command_line::{PRICE, join_urls, max_ttl};
use super::join::{JoinReply, Member, SetRecord};
use super::{Membership, MembershipError, address};
use crate::quorum::EndpointId;
use crate::trouble::{Remedy, Trouble, WITHOUT_SET};
use crate::validity::TTL_MS_MAX;

impl Membership {
    /// Whether the servers may all be new, as far as their replies show.
    fn may_be_new(&self) -> bool {
        let is_precaution =
            |reply: &JoinReply| reply.quarantine.as_ref().is_none_or(|found| found.is_precaution);
        !self.has_seen_votes && self.replies().all(|(_, reply)| is_precaution(reply))
    }

    /// How to skip an endpoint's first wait, in brackets after a space. Empty if any server is known to have voted,
    /// or was promoted.
    #[must_use]
    pub fn advice_if_new(&self, endpoint: EndpointId) -> String {
        let Some(reply) = self.reply(endpoint).filter(|_| self.may_be_new()) else { return String::new() };
        let flag = if self.replies().any(|(_, reply)| reply.record.is_some()) {
            " --force"
        } else if reply.trouble.is_some() || self.creates_for_failovers {
            " --failovers"
        } else {
            ""
        };
        self.command_line
            .complete(&format!(" (to skip the wait of new servers, run `leasehold members new{flag}`)"))
    }

    /// What keeps an endpoint from voting until somebody changes it.
    pub(super) fn obstacle(&self, endpoint: EndpointId, reply: &JoinReply) -> Option<Trouble> {
        let record = reply.record.as_ref().or_else(|| self.set_of_others(endpoint));
        let failovers = record.map_or(self.creates_for_failovers, |record| record.failovers);
        let trouble = if !failovers && address::is_found(&self.addresses[endpoint.index()]) {
            let problem =
                "its set is not made for failovers, which a cluster or a Sentinel may begin at any time";
            let other_remedies = if record.is_none() { WITHOUT_SET } else { "" };
            Trouble::new(problem, format!("run `leasehold members failovers on`{other_remedies}"))
        } else {
            reply.obstacle(failovers)?
        };
        let Some(Remedy::Advice(advice)) = &trouble.remedy else { return Some(trouble) };
        let advice = self.complete(advice);
        Some(trouble.with_advice(advice))
    }

    /// [Completes](super::CommandLine::complete) a server's advice, and leaves out what only new servers may do.
    #[must_use]
    pub fn complete(&self, advice: &str) -> String {
        let advice = if self.may_be_new() { advice } else { &advice.replace(WITHOUT_SET, "") };
        self.command_line.complete(advice)
    }

    /// An error with the command that ends it, for `leasehold doctor`. A client's own errors leave those commands to it, because
    /// most of these states pass by themselves.
    #[must_use]
    pub fn remedy(&self, error: &MembershipError) -> Trouble {
        use MembershipError::{MajorityLost, NeverStarted, PlaceTaken, TwoRecords, Unconfirmed, Unfinished};

        let trouble = self.explain(error).trouble();
        let is_cluster = self.addresses[0].starts_with(SLOT);
        let advice = match error {
            Unconfirmed { missing: Some(missing) } if self.command_line.list.is_some() => {
                format!("start the primary of {missing}, or run {}", self.move_command())
            }
            // Only the silent member can tell whether it has a later set.
            MajorityLost { .. } if !self.has_heard_all() && self.command_line.list.is_none() => {
                return trouble;
            }
            PlaceTaken { place } if !is_cluster => {
                format!("run {}", self.command_line.command("members forget", &[self.url(place - 1)], &[]))
            }
            Unfinished { .. } => {
                format!(
                    "if no move is running, repeat the interrupted command, or run {}",
                    self.finishing_command()
                )
            }
            MajorityLost { .. } | NeverStarted { .. } | PlaceTaken { .. } | TwoRecords => {
                format!("if this lasts, run {}", self.move_command())
            }
            _ => return trouble,
        };
        trouble.with_advice(advice)
    }

    /// The command that makes one new set of the listed endpoints, and its price.
    pub(super) fn move_command(&self) -> String {
        // A set has an odd number of members.
        let is_even = self.addresses.len().is_multiple_of(2);
        let new: Vec<String> =
            (0..self.addresses.len() - usize::from(is_even)).map(|place| self.url(place)).collect();
        let longest = self.records().map(|(_, record)| record).max_by_key(|record| record.lease_ttl_ms());
        let even =
            if is_even { "; it leaves the last endpoint out, because a set needs an odd number" } else { "" };
        self.move_to(&new, longest) + even
    }

    /// The command that does what an interrupted move was to do, and its price.
    fn finishing_command(&self) -> String {
        let unfinished =
            self.records().find(|(_, record)| !record.from.is_empty() && self.started(record) == 0);
        let Some((place, record)) = unfinished else { return self.move_command() };
        let new: Vec<String> = record.members.iter().map(|member| self.url_of(member, place)).collect();
        self.move_to(&new, Some(record))
    }

    /// The command that moves all sets to these URLs. The new set gets the longest TTL and the number of sets of `model`.
    fn move_to(&self, new: &[String], model: Option<&SetRecord>) -> String {
        let ttl_ms = model.map_or(TTL_MS_MAX, SetRecord::lease_ttl_ms);
        let mut old: Vec<String> = (0..self.addresses.len()).map(|place| self.url(place)).collect();
        if !self.addresses[0].starts_with(SLOT) {
            // A move needs every old member.
            for (place, set) in self.records() {
                for url in self.unlisted(set).map(|member| self.url_of(member, place)) {
                    if !old.contains(&url) {
                        old.push(url);
                    }
                }
            }
        } else if new.iter().all(|url| old.contains(url)) {
            // Unlike a move, a spread works where BGSAVE is restricted.
            let sets = model.and_then(|record| record.list.as_ref()).map_or(1, |list| list.sets().len());
            return self
                .command_line
                .spread_again()
                .unwrap_or_else(|| self.command_line.spread(sets, ttl_ms));
        }
        self.command_line.command("members move", &old, &[("--to", join_urls(new)), max_ttl(ttl_ms)]) + PRICE
    }

    /// The record of each endpoint that has one, with the endpoint's index.
    fn records(&self) -> impl Iterator<Item = (usize, &SetRecord)> {
        self.replies().filter_map(|(place, reply)| Some((place, reply.record.as_ref()?)))
    }

    fn url(&self, place: usize) -> String {
        self.command_line.urls.get(place).map_or(&*self.addresses[place], String::as_str).to_owned()
    }

    /// A member's URL. If it is not listed, it is probably reached like the endpoint at `place`.
    fn url_of(&self, member: &Member, place: usize) -> String {
        let is_member = |(place, reply): &(usize, &JoinReply)| {
            reply.id == member.id || address::is_same(&self.addresses[*place], &member.address)
        };
        if let Some((place, _)) = self.replies().find(is_member) {
            return self.url(place);
        }
        let in_url = |address: &str| address.replace(SLOT, "slot=").replace(SERVICE, "sentinelServiceName=");
        self.url(place).replacen(&in_url(&self.addresses[place]), &in_url(&member.address), 1)
    }
}
