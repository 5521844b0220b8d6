//! Words remedies as commands that work when they are pasted.

use super::join::JoinReply;
use super::{Membership, address};
use crate::quorum::EndpointId;
use crate::trouble::{Remedy, Trouble, WITHOUT_SET};

/// The subcommands that take a client's whole list, and need no other argument.
const FOR_WHOLE_LIST: [&str; 6] = [
    "doctor",
    "doctor --wait",
    "members failovers on",
    "members new",
    "members new --failovers",
    "members new --force",
];
/// Follows each command that skips a quarantine.
const UNSAFE: &str = ", but never after a restart, a flush or a failover, when that can give two holders";

/// How an operator names a client's endpoints to the command `leasehold`.
#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    /// Each endpoint's URL, without user and password. If there are none, the addresses stand in.
    pub urls: Vec<String>,
    /// The namespace, unless it is the default.
    pub namespace: Option<String>,
    /// Whether the endpoints need a password or a certificate, which no message shows.
    pub has_secrets: bool,
}

impl CommandLine {
    /// Adds the endpoints and the namespace to each command in `text` that lacks only those, and warns of any that skips
    /// a quarantine. Some texts come from servers, which cannot know the list.
    #[must_use]
    pub fn complete(&self, text: &str) -> String {
        let options = [
            ("--endpoints", join_urls(&self.urls)),
            ("--namespace", self.namespace.clone().unwrap_or_default()),
        ];
        let options = options.iter().filter(|(_, value)| !value.is_empty());
        let options: String = options.map(|(name, value)| format!(" {name} {}", quoted(value))).collect();
        FOR_WHOLE_LIST.iter().fold(text.to_owned(), |text, words| {
            let warning =
                if words.starts_with("members new") && !text.contains(UNSAFE) { UNSAFE } else { "" };
            let whole = format!("`leasehold {words}{options}`{}{warning}", self.secrets());
            text.replace(&format!("`leasehold {words}`"), &whole)
        })
    }

    /// What follows a command, because no message shows a password.
    pub(super) const fn secrets(&self) -> &'static str {
        if self.has_secrets { " (with your LEASEHOLD_USER, LEASEHOLD_PASSWORD or TLS settings)" } else { "" }
    }
}

impl Membership {
    /// Whether the servers may all be new, as far as their replies show.
    fn may_be_new(&self) -> bool {
        let is_precaution =
            |reply: &JoinReply| reply.quarantine.as_ref().is_none_or(|found| found.is_precaution);
        !self.has_seen_votes && self.replies().all(|(_, reply)| is_precaution(reply))
    }

    /// How to skip an endpoint's first wait, in brackets after a space. Empty if any server is known to have voted.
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

    /// [Completes](CommandLine::complete) a server's advice, and leaves out what only new servers may do.
    #[must_use]
    pub fn complete(&self, advice: &str) -> String {
        let advice = if self.may_be_new() { advice } else { &advice.replace(WITHOUT_SET, "") };
        self.command_line.complete(advice)
    }
}

/// A list of endpoints, as the command takes it. The members of a cluster share one URL, which names all their slots.
pub(super) fn join_urls(urls: &[String]) -> String {
    let slot = |url: &String| Some(format!("&slot={}", url.split_once("?slot=")?.1.split('&').next()?));
    match urls {
        [first, others @ ..] if slot(first).is_some() => {
            first.clone() + &others.iter().filter_map(slot).collect::<String>()
        }
        _ => urls.join(","),
    }
}

/// One word for a shell.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.,:/".contains(&byte));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
