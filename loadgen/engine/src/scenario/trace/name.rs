//! The names in a log: their paths, their length, and how messages show them.

use std::borrow::Cow;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use loadgen_record::text::printable;

/// That of a lease. It also bounds the memory for each name.
pub(super) const NAME_BYTES_MAX: usize = 1_024;
/// How much of a longer name is kept. A character has up to four bytes.
const KEPT_CHARS: usize = 250;
/// How much of a cell a message shows.
const SHOWN_CHARS: usize = 60;

/// The path in a URL or in a request line, such as `GET https://shop:443/cart?id=7 HTTP/1.1`. Other text stays as it is.
pub(super) fn path(text: &str) -> &str {
    let request = text.split_once(' ').filter(|(method, _)| is_method(method));
    // For a request that they could not read, AWS's load balancers write `- http://host:80- -`.
    if text.starts_with("- ") && text.trim_end().ends_with("- -") {
        return "-";
    }
    let target =
        request.map_or(text, |(_, rest)| rest.rsplit_once(" HTTP/").map_or(rest, |(target, _)| target));
    let has_query =
        target.split_once('?').is_some_and(|(_, query)| query.contains('=')) && !target.contains(' ');
    let target = target.split(['?', '#']).next().unwrap_or(target);
    match target.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
        Some((_, rest)) => rest.find('/').map_or("/", |at| &rest[at..]),
        None if has_query || target.contains('/') => target,
        None => text,
    }
}

/// Whether the text is a URL or a request line, and not a word with a slash or a message that quotes a URL.
pub(super) fn is_url(text: &str) -> bool {
    let request = text.split_once(' ').filter(|(method, _)| is_method(method)).map(|(_, rest)| rest);
    if request.is_some_and(|rest| rest.contains(" HTTP/")) {
        return true;
    }
    let target = request.unwrap_or(text);
    let (before_query, query) = target.split_once('?').unwrap_or((target, ""));
    // That is a scheme or a host, as in `https://shop/cart` and `shop.example/cart`.
    let is_origin = |first: &str| first.ends_with(':') || first.contains('.');
    let has_path =
        before_query.split_once('/').is_some_and(|(first, _)| first.is_empty() || is_origin(first));
    (has_path || query.contains('=')) && !before_query.contains([' ', '"', '{'])
}

/// Whether the text is what servers write in place of a missing URL: dashes, or HAProxy's `<BADREQ>`.
pub(super) fn is_placeholder(text: &str) -> bool {
    let request = text.split_once(' ').filter(|(method, _)| is_method(method));
    let target =
        request.map_or(text, |(_, rest)| rest.rsplit_once(" HTTP/").map_or(rest, |(target, _)| target));
    target.trim_matches(['-', ' ', '"']).is_empty() || target == "<BADREQ>"
}

fn is_method(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_uppercase())
}

/// The name, or its start and its hash if it is too long, so that different names stay apart.
pub(super) fn fitted(name: Cow<'_, str>) -> Cow<'_, str> {
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    format!("{name:.KEPT_CHARS$} {:x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(&name)).into()
}

/// A cell in quotes, with escapes for what a terminal would obey.
pub(super) fn quoted(cell: &str) -> String {
    let start: String = cell.chars().take(SHOWN_CHARS).collect();
    format!(
        "\"{}\"{}",
        printable(&start.replace('\\', r"\\").replace('"', "\\\"")),
        if start.len() < cell.len() { "…" } else { "" }
    )
}
