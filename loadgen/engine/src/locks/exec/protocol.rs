//! The lines that loadgen and an adapter exchange, as `adapters/README.md` specifies them.
//!
//! `make fuzz` includes this file, so it imports nothing from this program.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// The version of the protocol.
pub(crate) const VERSION: u32 = 1;
/// The longest line, without its end.
pub(crate) const LINE_BYTES_MAX: usize = 16 * 1024;
/// A deadline further before its acquisition is in another unit, or on another clock.
const DEADLINE_BEFORE_NS_MAX: u64 = 60 * 1_000_000_000;
/// So is one further after it.
const DEADLINE_AFTER_NS_MAX: u64 = 24 * 60 * 60 * 1_000_000_000;

/// A line from loadgen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Request {
    Hello { version: u32, node: u32, servers: Vec<String>, ttl_ms: u64 },
    Clock,
    Acquire { id: u64, name: String, wait_ms: u64, hold_us: u64 },
}

/// A line from an adapter. Unknown fields are refused: a misspelt deadline would accuse a correct lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Answer {
    Ready { version: u32, about: Option<String> },
    Clock { now_ns: Digits },
    Refused(Refused),
    Released(Released),
}

/// An acquisition that was not granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Refused {
    pub(crate) id: u64,
    pub(crate) call_ns: Digits,
    pub(crate) reason: Reason,
    /// The text of the library or the server.
    pub(crate) error: Option<String>,
    /// The index of the server that caused the error.
    pub(crate) server: Option<u32>,
}

/// Why an acquisition was not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reason {
    Held,
    HeldOrUnreachable,
    NoQuorum,
    ValidityExhausted,
    Unknown,
    Refused,
}

/// A lease, from its acquisition to its release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Released {
    pub(crate) id: u64,
    pub(crate) call_ns: Digits,
    pub(crate) granted_ns: Digits,
    pub(crate) writes_ns: Vec<Digits>,
    pub(crate) release_ns: Digits,
    pub(crate) released_ns: Digits,
    pub(crate) valid_until_ns: Option<Digits>,
    pub(crate) lost_ns: Option<Digits>,
    pub(crate) token: Option<Digits>,
    pub(crate) release: Option<Release>,
}

/// What a release did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Release {
    Clean,
    Foreign,
    Unknown,
}

/// A time or a token. It is sent as a string, because JavaScript rounds large numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "serde_json::Value", into = "String")]
pub(crate) struct Digits(pub(crate) u64);

impl TryFrom<serde_json::Value> for Digits {
    type Error = String;

    fn try_from(value: serde_json::Value) -> Result<Self, String> {
        let number = value.as_str().and_then(|text| text.parse().ok());
        number
            .map(Self)
            .ok_or_else(|| format!("times and tokens are strings of digits, such as \"12\", not {value}"))
    }
}

impl From<Digits> for String {
    fn from(digits: Digits) -> Self {
        digits.0.to_string()
    }
}

impl Answer {
    /// Reads a line. An error quotes the line, so it may contain a password.
    pub(crate) fn parse(line: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(line);
        // Some runtimes begin their output with a byte-order mark.
        let text = text.trim_start_matches('\u{feff}').trim();
        if !text.starts_with('{') {
            return Err(format!("printed other text, which belongs on standard error: {text}"));
        }
        serde_json::from_str(text).map_err(|error| format!("printed a wrong line ({error}): {text}"))
    }

    /// Checks that the times are in order, and between the request and this answer.
    pub(crate) fn check_times(&self, window_ns: &RangeInclusive<u64>) -> Result<(), String> {
        match self {
            Self::Ready { .. } => Ok(()),
            Self::Clock { now_ns } => in_order([("now_ns", *now_ns)], window_ns),
            Self::Refused(refused) => in_order([("call_ns", refused.call_ns)], window_ns),
            Self::Released(released) => released.check_times(window_ns),
        }
    }
}

impl Released {
    fn check_times(&self, window_ns: &RangeInclusive<u64>) -> Result<(), String> {
        if !(1..=2).contains(&self.writes_ns.len()) {
            return Err(format!("reported {} writes; a holder makes one or two", self.writes_ns.len()));
        }
        let acquisition = [("call_ns", self.call_ns), ("granted_ns", self.granted_ns)];
        let writes = self.writes_ns.iter().map(|&write_ns| ("writes_ns", write_ns));
        let release = [("release_ns", self.release_ns), ("released_ns", self.released_ns)];
        in_order(acquisition.into_iter().chain(writes).chain(release), window_ns)?;
        in_order(self.lost_ns.map(|lost_ns| ("lost_ns", lost_ns)), window_ns)?;
        let earliest_ns = window_ns.start().saturating_sub(DEADLINE_BEFORE_NS_MAX);
        let latest_ns = window_ns.end().saturating_add(DEADLINE_AFTER_NS_MAX);
        in_order(self.valid_until_ns.map(|until_ns| ("valid_until_ns", until_ns)), &(earliest_ns..=latest_ns))
    }
}

fn in_order(
    times: impl IntoIterator<Item = (&'static str, Digits)>,
    window_ns: &RangeInclusive<u64>,
) -> Result<(), String> {
    let mut before = None;
    for (field, Digits(time_ns)) in times {
        if !window_ns.contains(&time_ns) {
            let (from_ns, to_ns) = (window_ns.start(), window_ns.end());
            return Err(format!(
                "uses another clock: {field} is {time_ns}, and must be {from_ns} to {to_ns}; read CLOCK_MONOTONIC, in nanoseconds"
            ));
        }
        if let Some((earlier, _)) = before.filter(|&(_, earlier_ns)| time_ns < earlier_ns) {
            return Err(format!("reported times out of order: {field} is before {earlier}"));
        }
        before = Some((field, time_ns));
    }
    Ok(())
}

/// Takes the first line from what a program has printed. `None` if it is not complete yet.
pub(crate) fn take_line(printed: &mut Vec<u8>) -> Result<Option<Vec<u8>>, String> {
    match printed.iter().take(LINE_BYTES_MAX + 1).position(|&byte| byte == b'\n') {
        Some(end) => {
            let length = first_of_joined(&printed[..end]).unwrap_or(end + 1);
            Ok(Some(printed.drain(..length).collect()))
        }
        None if printed.len() <= LINE_BYTES_MAX => Ok(None),
        None => Err(format!(
            "printed a line of more than {LINE_BYTES_MAX} bytes: {}",
            String::from_utf8_lossy(printed)
        )),
    }
}

/// The length of the first answer in a line that has several. If threads write each answer and its line end apart, the
/// answer of one can come between those of another.
fn first_of_joined(line: &[u8]) -> Option<usize> {
    line.windows(2).find(|pair| pair == b"}{")?;
    let mut values = serde_json::Deserializer::from_slice(line).into_iter::<serde::de::IgnoredAny>();
    values.next()?.ok()?;
    Some(values.byte_offset()).filter(|length| line.get(*length) == Some(&b'{'))
}

/// The most characters of a program's text that are shown in one line.
pub(crate) const SHOWN_CHARS_MAX: usize = 600;

/// The text without these passwords.
pub(crate) fn without(passwords: &[String], text: &str) -> String {
    passwords.iter().fold(text.to_owned(), |text, password| text.replace(password, "…"))
}

/// A program's text as one short line, without these passwords and without control characters.
pub(crate) fn shown(text: &str, passwords: &[String]) -> String {
    let text = without(passwords, text);
    let mut characters = text.trim_end().chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut line: String = characters.by_ref().take(SHOWN_CHARS_MAX).collect();
    line.extend(characters.next().map(|_| '…'));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: &str = r#"{"type":"released","id":7,"call_ns":"110","granted_ns":"120","writes_ns":["130","140"],
        "release_ns":"150","released_ns":"160","valid_until_ns":"900","token":"18446744073709551615"}"#;

    fn read(line: &str) -> Result<Answer, String> {
        let answer = Answer::parse(line.as_bytes())?;
        answer.check_times(&(100..=200)).map(|()| answer)
    }

    #[test]
    fn a_token_keeps_all_its_digits() {
        let Ok(Answer::Released(released)) = read(&format!("\u{feff}{LEASE}\r\n")) else {
            panic!("no lease")
        };
        assert_eq!((released.token, released.lost_ns), (Some(Digits(u64::MAX)), None));
    }

    #[test]
    fn a_mistake_that_could_change_a_verdict_is_named() {
        for (right, wrong, because) in [
            ("valid_until_ns", "valid_until", "unknown field `valid_until`"),
            ("\"900\"", "\"1798268400000000000\"", "another clock: valid_until_ns"),
            ("\"120\"", "120", "strings of digits"),
            ("\"120\"", "\"135\"", "writes_ns is before granted_ns"),
            ("\"110\"", "\"99\"", "another clock: call_ns"),
            ("\"160\"", "\"201\"", "another clock: released_ns"),
            ("\"130\",\"140\"", "", "0 writes"),
            ("{", "DEBUG {", "belongs on standard error"),
        ] {
            let error = read(&LEASE.replace(right, wrong)).unwrap_err();
            assert!(error.contains(because), "{error}");
        }
    }

    #[test]
    fn a_line_may_arrive_in_parts_but_not_be_endless() {
        let mut printed = b"a\nb".to_vec();
        assert_eq!(take_line(&mut printed), Ok(Some(b"a\n".to_vec())));
        assert_eq!(take_line(&mut printed), Ok(None));
        printed.resize(LINE_BYTES_MAX + 1, b'b');
        assert!(take_line(&mut printed).is_err());
    }

    #[test]
    fn answers_of_two_threads_may_come_before_their_line_ends() {
        let mut printed = b"{\"a\":\"}{\"}{\"b\":1}\n\n".to_vec();
        let lines: Vec<_> = std::iter::from_fn(|| take_line(&mut printed).unwrap()).collect();
        assert_eq!(lines, [&b"{\"a\":\"}{\"}"[..], b"{\"b\":1}\n", b"\n"]);
    }

    #[test]
    fn a_password_is_removed_before_its_line_is_cut() {
        let text = format!("\x1b{}s3cret and more", "x".repeat(SHOWN_CHARS_MAX - 4));
        let line = shown(&text, &["s3cret".to_owned()]);
        assert!(line.starts_with(" x") && line.ends_with("x… a…"), "{line}");
    }
}
