//! Reads lines of `key=value` pairs, as Go's loggers and Heroku's router write them.

use serde_json::{Map, Value};

use super::cell::Spelling;

/// Whether most words of the line are pairs, and not just a few within free text.
pub(super) fn is_logfmt(line: &str) -> bool {
    let pairs = words(line).filter(|word| pair(word).is_some()).count();
    pairs >= 2 && pairs * 2 > words(line).count()
}

/// The pairs of a line. A time before them is the field `time`, unless a pair has that key.
pub(super) fn parse(line: &str) -> Map<String, Value> {
    let time = words(line).next().filter(|word| Spelling::is_clock_time(word)).map(|word| ("time", word));
    // Values are quoted as in JSON, or nearly so.
    let unquoted = |value: &str| {
        let of_json = value.starts_with('"').then(|| serde_json::from_str(value).ok()).flatten();
        of_json.unwrap_or_else(|| value.trim_matches('"').into())
    };
    time.into_iter()
        .chain(words(line).filter_map(pair))
        .map(|(key, value)| (key.to_owned(), unquoted(value)))
        .collect()
}

fn pair(word: &str) -> Option<(&str, &str)> {
    let is_key =
        |key: &str| !key.is_empty() && key.chars().all(|c| c.is_alphanumeric() || "._-@".contains(c));
    word.split_once('=').filter(|(key, _)| is_key(key))
}

/// Spaces separate them, except within quotes.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_gap = move |c: char| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c.is_whitespace() && !is_quoted
    };
    line.split(is_gap).filter(|word| !word.is_empty())
}
