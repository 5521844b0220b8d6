//! Passwords in URLs, valid or not. No message and no debug output may contain one.

use leasehold::Client;
use leasehold::internal::settings::{endpoint, space};

/// A part of every password. It has only letters and digits, which no encoding changes.
const SECRET: &str = "Zq7secretXw9";

/// Reads five lines: the scheme, the user, the password before and after the secret, and the host. The scheme and the
/// host may contain more parts of the URL.
pub(super) fn run(text: &str) {
    let mut lines = text.split('\n');
    let mut line = || lines.next().unwrap_or_default();
    let scheme = line();
    let user = line();
    let before = line();
    let after = line();
    let host = line();
    // Other parts of the URL may be shown.
    let elsewhere = [scheme, user, host].map(str::to_lowercase).concat();
    if shows(&elsewhere) || scheme.contains('@') || host.contains('@') {
        return;
    }
    let password = format!("{before}{SECRET}{after}");
    let url = format!("{scheme}://{user}:{password}@{host}");
    check(&endpoint(&url).map_or_else(|error| format!("{error} {error:?}"), |named| named.label), &url);
    let builder = Client::builder().endpoints([url.as_str(), "redis://b", "redis://c"]);
    check(&format!("{builder:?}"), &url);
    if let Err(error) = space(&builder) {
        check(&format!("{error} {error:?}"), &url);
    }
}

fn shows(text: &str) -> bool {
    text.to_lowercase().contains(&SECRET.to_lowercase())
}

fn check(shown: &str, url: &str) {
    assert!(!shows(shown), "{url:?} appears as {shown:?}");
}
