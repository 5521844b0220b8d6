//! Completes the commands in a message, so that they work when they are pasted, and say what they cost.

use super::directory::SetList;
use crate::validity::TTL_MS_MAX;

/// Follows each command that skips a quarantine.
const UNSAFE: &str =
    ", but never on a spare or after a restart, a flush or a failover, when that can give two holders";
/// Follows each command that replaces a set.
pub const PRICE: &str = " (this ends all leases, and a scheduled job may be repeated or skipped)";

/// How an operator names a client's endpoints to the command `leasehold`.
#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    /// Each endpoint's URL, without user and password. If there are none, the addresses stand in.
    pub urls: Vec<String>,
    /// The namespace, unless it is the default.
    pub namespace: Option<String>,
    /// Whether the endpoints need a password or a certificate, which no message shows.
    pub has_secrets: bool,
    /// Whether their Sentinels need a password, which only a URL can give.
    pub has_sentinel_login: bool,
    /// The list that has this set, if any. The URLs are then those of its directory.
    pub list: Option<SetList>,
}

impl CommandLine {
    /// Adds the endpoints and the namespace to each command in `text` that lacks them, and then its risk or its price. Some
    /// texts come from servers or from errors, which cannot know the list.
    #[must_use]
    pub fn complete(&self, text: &str) -> String {
        let mut parts = text.split("`leasehold ");
        let mut whole = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let incomplete = part.split_once('`').filter(|(words, _)| !words.contains(" --endpoints "));
            match incomplete.and_then(|(words, rest)| Some((words, warning(words)?, rest))) {
                Some((words, warning, rest)) => {
                    let warning = if text.contains(warning) { "" } else { warning };
                    whole.extend([&self.command(words, &self.urls, &[]), warning, rest]);
                }
                None => whole.extend(["`leasehold ", part]),
            }
        }
        whole
    }

    /// A command for the endpoints with these URLs, in backquotes.
    #[must_use]
    pub fn command(&self, words: &str, urls: &[String], options: &[(&str, String)]) -> String {
        let endpoints = [("--endpoints", join_urls(urls))];
        let namespace = [("--namespace", self.namespace.clone().unwrap_or_default())];
        let options =
            endpoints.iter().chain(options).chain(&namespace).filter(|(_, value)| !value.is_empty());
        let options: String = options.map(|(name, value)| format!(" {name} {}", quoted(value))).collect();
        let secrets = if self.has_secrets {
            " (with your LEASEHOLD_USER, LEASEHOLD_PASSWORD or TLS settings)"
        } else {
            ""
        };
        let sentinels = if self.has_sentinel_login { " (add your Sentinels' login to each URL)" } else { "" };
        format!("`leasehold {words}{options}`{secrets}{sentinels}")
    }

    /// The command that makes this many new sets in the cluster, and its price.
    #[must_use]
    pub fn spread(&self, sets: usize, ttl_ms: u32) -> String {
        self.command(&format!("members spread --sets {sets}"), &self.urls, &[max_ttl(ttl_ms)]) + PRICE
    }

    /// The command that replaces all listed sets, if this is one of them. Any other would act on their directory.
    #[must_use]
    pub fn spread_again(&self) -> Option<String> {
        self.list.as_ref().map(|list| self.spread(list.sets().len(), list.ttl_ms()))
    }
}

/// What must follow a command. `None` unless it takes a client's whole list.
fn warning(words: &str) -> Option<&'static str> {
    match words.split(' ').collect::<Vec<_>>()[..] {
        ["doctor", ..] | ["members", "show"] => Some(""),
        ["members", "new", ..] => Some(UNSAFE),
        ["members", ..] => Some(PRICE),
        _ => None,
    }
}

/// The option that keeps a longest TTL. Its value is empty if that is the default.
pub(super) fn max_ttl(ttl_ms: u32) -> (&'static str, String) {
    ("--max-ttl", if ttl_ms < TTL_MS_MAX { ttl_ms.div_ceil(1_000).to_string() } else { String::new() })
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
#[must_use]
pub fn quoted(word: &str) -> String {
    let is_plain = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.,:/".contains(&byte));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
