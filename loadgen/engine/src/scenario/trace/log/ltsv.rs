//! Reads LTSV: lines of `label:value` fields, with tabs between them.

use serde_json::{Map, Value};

/// Whether the line has several fields, and each has a label.
pub(super) fn is_ltsv(line: &str) -> bool {
    let fields = || line.trim().split('\t').filter(|field| !field.is_empty());
    fields().count() >= 2 && fields().all(|field| labelled(field).is_some())
}

/// The fields of a line.
pub(super) fn parse(line: &str) -> Map<String, Value> {
    let field = |(label, value): (&str, &str)| {
        // Web servers keep the brackets of their plain log around the time.
        let bare = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        (label.to_owned(), bare.unwrap_or(value).into())
    };
    line.trim().split('\t').filter_map(labelled).map(field).collect()
}

/// A label begins with no digit, so that a time of day in a table is none.
fn labelled(field: &str) -> Option<(&str, &str)> {
    field.split_once(':').filter(|(label, _)| {
        label.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && label.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    })
}
