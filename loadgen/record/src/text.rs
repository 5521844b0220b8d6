//! Numbers and sentences, as verdicts, progress lines and reports write them.

use std::io::IsTerminal;
use std::time::Duration;

use leasehold_proto::durations::{about, exactly};
use textwrap::WordSplitter;

use crate::LONGEST_US;

/// Displayed if there is no value.
pub const NOTHING: &str = "-";

/// In a narrow table, stands for a percentile that falls on acquisitions that were not granted.
pub const REFUSED: &str = "refused";

/// Ends a figure that may be the machine's doing. One sentence on its screen or page says so in words.
pub const DOUBT: char = '*';
/// Those words.
pub const MAY_BE_OFF: &str = "may be off";

/// Of a bound or a difference that the runs cannot judge. With those words and "not shown", which is for safety, these
/// are all the doubts that a reader meets.
pub const UNDECIDED: &str = "undecided";

/// The columns of a terminal.
pub const TERMINAL_WIDTH: u16 = 80;

/// Where a text goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Lines have at most 80 columns.
    Terminal,
    /// Each sentence and each row has one line, for programs that search them.
    File,
}

impl Layout {
    pub fn of(stream: &impl IsTerminal) -> Self {
        if stream.is_terminal() { Self::Terminal } else { Self::File }
    }

    /// A text without its last line break.
    pub fn line(self, text: &str) -> String {
        match self {
            Self::Terminal => {
                text.lines().map(|line| wrapped(line, 2)).collect::<String>().trim_end().to_owned()
            }
            Self::File => text.to_owned(),
        }
    }

    /// Sentences, each with its line break.
    pub fn lines(self, sentences: impl IntoIterator<Item = String>) -> String {
        sentences.into_iter().map(|sentence| self.line(&sentence) + "\n").collect()
    }
}

/// A text in lines of at most 80 columns, each with its end. All but the first are indented.
pub fn wrapped(text: &str, indent: usize) -> String {
    let indent = " ".repeat(indent);
    // Options have hyphens.
    let options = textwrap::Options::new(TERMINAL_WIDTH.into()).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options.subsequent_indent(&indent)) + "\n"
}

/// A rate with its unit.
pub fn per_second(per_s: f64) -> String {
    rate(per_s) + "/s"
}

/// A rate with one decimal, or with more where three significant digits need them.
pub fn rate(per_s: f64) -> String {
    let decimals = (1..9).find(|&decimals| per_s * 10_f64.powi(decimals) >= 100.0).unwrap_or(9);
    let text = format!("{per_s:.*}", decimals.unsigned_abs() as usize);
    let text = text.trim_end_matches('0');
    if text.ends_with('.') { format!("{text}0") } else { text.to_owned() }
}

/// Microseconds as milliseconds. An infinite time is that of an acquisition that was not granted.
pub fn ms(us: Option<f64>) -> String {
    match us {
        None => NOTHING.to_owned(),
        Some(f64::INFINITY) => "not granted".to_owned(),
        Some(us) if us >= LONGEST_US => format!("at least {:.0}", LONGEST_US / 1e3),
        Some(us) => decimal(us / 1e3),
    }
}

/// Formats a number of milliseconds for a sentence.
pub fn length(ms: u64) -> String {
    exactly(u128::from(ms) * 1_000_000)
}

/// Formats a number of milliseconds that was measured to a tenth of a second.
pub fn seconds(ms: u64) -> String {
    length(ms.saturating_add(50).max(100) / 100 * 100)
}

/// Formats a measured number of nanoseconds.
pub fn time(ns: f64) -> String {
    about(Duration::try_from_secs_f64(ns.max(0.0) / 1e9).unwrap_or(Duration::MAX).as_nanos())
}

/// Formats a share as a percentage, with more decimals for smaller values. Only 1 is displayed as 100 %.
pub fn percent(share: Option<f64>) -> String {
    let Some(share) = share else { return NOTHING.to_owned() };
    match share * 100.0 {
        0.0 => "0 %".to_owned(),
        percent if percent < 0.01 => {
            // Two significant digits, without an exponent.
            let decimals = (4..15).find(|&decimals| percent * 10_f64.powi(decimals) >= 10.0).unwrap_or(15);
            format!("{percent:.*} %", decimals.unsigned_abs() as usize)
        }
        percent if percent < 1.0 => format!("{percent:.3} %"),
        percent if share < 1.0 => format!("{:.2} %", percent.min(99.99)),
        _ => "100 %".to_owned(),
    }
}

/// Reads a percentage from `0%` to `100%` as a share from 0 to 1. `None` for any other text.
pub fn share_of(text: &str) -> Option<f64> {
    // Unlike a division, this gives exactly 0.333 for `33.3%`.
    let share = format!("{}e-2", text.strip_suffix('%')?.trim()).parse().ok()?;
    (0.0..=1.0).contains(&share).then_some(share)
}

/// Formats a number with three decimals below 10, two below 100, and otherwise one.
pub fn decimal(number: f64) -> String {
    match number.abs() {
        size if size < 10.0 => format!("{number:.3}"),
        size if size < 100.0 => format!("{number:.2}"),
        _ => format!("{number:.1}"),
    }
}

/// `a`, `a and b`, `a, b and c`.
pub fn listed(items: &[String]) -> String {
    match items {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

/// `no faults`, `1 fault`, `2 faults`.
pub fn counted(count: u64, noun: &str) -> String {
    match count {
        0 => format!("no {noun}s"),
        1 => format!("1 {noun}"),
        _ => format!("{} {noun}s", whole(count)),
    }
}

/// `1234567` as `1,234,567`.
pub fn whole(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// A user's text, with escapes for the characters that a terminal would obey.
pub fn printable(text: &str) -> String {
    text.chars().map(|c| if is_obeyed(c) { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// Whether a terminal would obey this character, and not show it.
pub fn is_obeyed(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The value of an option, in quotes if a shell needs them.
pub fn argument(text: &str) -> String {
    // The crate would also quote `=`, `,` and other alphabets, which most of these values have.
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "=,+:._-@/".contains(c));
    // It refuses only a zero byte, which is not printable.
    if is_plain {
        text.to_owned()
    } else {
        shlex::try_quote(&printable(text)).unwrap_or_default().into_owned()
    }
}
