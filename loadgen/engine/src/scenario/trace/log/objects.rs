//! Reads a log whose rows have named fields: JSON, `key=value` pairs, or LTSV.

use std::collections::HashSet;
use std::io::{self, BufRead, Read as _};

use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::source::decoded;
use super::{logfmt, ltsv};

/// A parsed object takes many times the memory of its text.
pub(super) const OBJECT_BYTES_MAX: u64 = 1 << 20;
const TOO_LONG: &str =
    "it has over 1 MiB; remove the line. If it holds all rows, replay the output of jq -c '.FIELD[]'";
/// That limit is the parser's.
const TOO_DEEP: &str = "its JSON is nested 128 levels deep or more; remove the line";
/// How many fields are offered as columns, and how long their dotted names may be. The user may name any other.
const FIELDS_MAX: usize = 1_000;
const FIELD_BYTES_MAX: usize = 100;

pub(super) type Object = Map<String, Value>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    JsonLines,
    /// An array of objects, or objects of several lines, as `jq` prints them.
    JsonDocument,
    Logfmt,
    Ltsv,
}

impl Syntax {
    /// That of a text with this start, if it has objects at all.
    pub(super) fn of(sample: &[u8], line_end: u8) -> Self {
        let lines = || sample.split(|byte| *byte == line_end).filter(|line| !line.trim_ascii().is_empty());
        let breaks_line = |text: &[u8]| {
            text.iter().take_while(|byte| byte.is_ascii_whitespace()).any(|byte| *byte == line_end)
        };
        let are_most = |is_it: fn(&str) -> bool| {
            lines().filter(|line| is_it(&decoded(line))).count() * 2 > lines().count()
        };
        match sample.trim_ascii_start() {
            [b'[', rest @ ..] if rest.trim_ascii_start().starts_with(b"{") => Self::JsonDocument,
            [b'{', rest @ ..] if breaks_line(rest) => Self::JsonDocument,
            _ if are_most(ltsv::is_ltsv) => Self::Ltsv,
            _ if are_most(logfmt::is_logfmt) => Self::Logfmt,
            _ => Self::JsonLines,
        }
    }
}

/// Each line that is not blank, or each object of a document, with the number of its first line. The object is `None`
/// if the line has none.
pub(super) struct Objects<R> {
    text: R,
    line_end: u8,
    syntax: Syntax,
    /// That of the next byte.
    line: u64,
    bytes: Vec<u8>,
}

impl<R: BufRead> Objects<R> {
    pub(super) const fn new(text: R, line_end: u8, syntax: Syntax) -> Self {
        Self { text, line_end, syntax, line: 1, bytes: Vec::new() }
    }

    /// Reads up to one byte beyond the limit, and returns the number of the line. `None` at the end.
    fn read_line(&mut self) -> io::Result<Option<u64>> {
        while self.bytes.trim_ascii().is_empty() && self.bytes.len() as u64 <= OBJECT_BYTES_MAX {
            self.bytes.clear();
            if self.text.by_ref().take(OBJECT_BYTES_MAX + 1).read_until(self.line_end, &mut self.bytes)? == 0
            {
                return Ok(None);
            }
            self.bytes.pop_if(|last| *last == self.line_end);
            self.line += 1;
        }
        Ok(Some(self.line - 1))
    }

    /// The same for the text from the next opening brace to the one that closes it. `serde_json` would take a whole array, or
    /// an object without an end, into memory.
    fn read_braces(&mut self) -> io::Result<Option<u64>> {
        let (mut first_line, mut depth, mut is_in_string, mut is_escaped) = (None, 0_u32, false, false);
        for byte in self.text.by_ref().bytes() {
            let byte = byte?;
            self.line += u64::from(byte == self.line_end);
            if first_line.is_none() && byte != b'{' {
                continue;
            }
            first_line.get_or_insert(self.line);
            self.bytes.push(byte);
            match byte {
                b'"' if !is_escaped => is_in_string = !is_in_string,
                b'{' if !is_in_string => depth += 1,
                b'}' if !is_in_string => depth -= 1,
                _ => {}
            }
            is_escaped = is_in_string && byte == b'\\' && !is_escaped;
            if depth == 0 || self.bytes.len() as u64 > OBJECT_BYTES_MAX {
                break;
            }
        }
        Ok(first_line)
    }

    fn parse(&self) -> Result<Option<Object>, &'static str> {
        if self.bytes.len() as u64 > OBJECT_BYTES_MAX {
            return Err(TOO_LONG);
        }
        match self.syntax {
            Syntax::Logfmt => return Ok(Some(logfmt::parse(&decoded(&self.bytes)))),
            Syntax::Ltsv => return Ok(Some(ltsv::parse(&decoded(&self.bytes)))),
            Syntax::JsonLines | Syntax::JsonDocument => {}
        }
        // Compose, kubectl and syslog put their own words before the object.
        let Some(start) = self.bytes.iter().position(|byte| *byte == b'{') else { return Ok(None) };
        match serde_json::from_str(decoded(&self.bytes[start..]).trim_end().trim_end_matches(',')) {
            Ok(object) => Ok(Some(object)),
            Err(error) if error.to_string().starts_with("recursion limit") => Err(TOO_DEEP),
            Err(_) => Ok(None),
        }
    }
}

impl<R: BufRead> Iterator for Objects<R> {
    type Item = Result<(u64, Option<Object>), String>;

    fn next(&mut self) -> Option<Self::Item> {
        self.bytes.clear();
        let read = if self.syntax == Syntax::JsonDocument { self.read_braces() } else { self.read_line() };
        Some(match read.transpose()? {
            Ok(line) => {
                self.parse().map(|object| (line, object)).map_err(|why| format!("line {line}: {why}"))
            }
            Err(error) => Err(format!("line {}: {error}", self.line)),
        })
    }
}

/// The first mistake in a text that begins like JSON. A sample that is not the whole text may end anywhere.
pub(super) fn mistake(sample: &[u8], syntax: Syntax, is_whole: bool) -> Option<String> {
    let mut values = serde_json::Deserializer::from_slice(sample).into_iter::<IgnoredAny>();
    let is_meant = syntax == Syntax::JsonDocument || sample.trim_ascii_start().starts_with(b"{\"");
    let error = values.find_map(Result::err).filter(|error| is_meant && (is_whole || !error.is_eof()))?;
    Some(format!("its JSON is not valid: {error}; correct what writes it"))
}

/// The text of the field with this dotted name. Empty if it is missing, null or an object.
pub(super) fn cell(object: &Object, field: &str) -> String {
    in_object(object, field).map(text).unwrap_or_default()
}

/// A key may have dots itself, as `id.orig_h` has.
fn in_object<'a>(object: &'a Object, field: &str) -> Option<&'a Value> {
    let below = |(at, _): (usize, &str)| within(object.get(&field[..at])?, &field[at + 1..]);
    object.get(field).or_else(|| field.match_indices('.').find_map(below))
}

fn within<'a>(value: &'a Value, field: &str) -> Option<&'a Value> {
    let Value::Array(items) = value else { return in_object(value.as_object()?, field) };
    match field.split_once('.') {
        Some((index, rest)) => within(items.get(index.parse::<usize>().ok()?)?, rest),
        None => items.get(field.parse::<usize>().ok()?),
    }
}

/// A list, such as Caddy has for each header, becomes its items.
fn text(value: &Value) -> String {
    match value {
        Value::Null | Value::Object(_) => String::new(),
        Value::String(text) => text.trim().to_owned(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" ").trim().to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// The dotted names of the fields in these objects. Those nearer the top come first.
pub(super) fn fields<'a>(objects: impl Iterator<Item = &'a Object>) -> Vec<String> {
    let mut level: Vec<(String, &Object)> = objects.map(|object| (String::new(), object)).collect();
    let (mut fields, mut known) = (Vec::new(), HashSet::new());
    while !level.is_empty() {
        let mut deeper = Vec::new();
        for (prefix, object) in &level {
            for (key, value) in object.iter().filter(|(key, _)| prefix.len() + key.len() <= FIELD_BYTES_MAX) {
                let field = format!("{prefix}{key}");
                match value {
                    Value::Object(inner) => deeper.push((field + ".", inner)),
                    _ if fields.len() < FIELDS_MAX && known.insert(field.clone()) => fields.push(field),
                    _ => {}
                }
            }
        }
        level = deeper;
    }
    fields
}
