//! Reads the lines of a log by the user's regular expression.

use loadgen_record::text::printable;
use regex_lite::{Regex, RegexBuilder};

use super::dialect::Record;

/// Ends the errors about a log whose format loadgen may not know.
pub(super) const OR_A_PATTERN: &str =
    r"--pattern reads any other format, as in --pattern '^(?<time>\S+) .* locked (?<name>\S+)'";
/// A match takes the length of the line times the size of the pattern, at most.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// A regular expression whose named groups are columns.
#[derive(Clone)]
pub(super) struct Pattern {
    regex: Regex,
    /// The number and the name of each named group.
    groups: Vec<(usize, String)>,
}

impl Pattern {
    /// Fails if the text is no regular expression, is too large, or has no named group.
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let regex = RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build().map_err(|error| {
            format!(
                "--pattern is not valid: {}. Put \\ before a bracket that stands for itself, and use + instead of \
                 large counts. Look-around, back-references and \\p do not exist",
                printable(&error.to_string())
            )
        })?;
        let names = regex.capture_names().enumerate();
        let groups: Vec<_> = names.filter_map(|(number, name)| Some((number, name?.to_owned()))).collect();
        if groups.is_empty() {
            return Err(r"--pattern has no named group; write (?<time>\S+) and (?<name>\S+)".to_owned());
        }
        Ok(Self { regex, groups })
    }

    /// The names of the groups.
    pub(super) fn header(&self) -> Vec<String> {
        self.groups.iter().map(|(_, name)| name.clone()).collect()
    }

    /// Splits a record whose one cell is its line. It has no cells if the line does not match. `None` if it is blank.
    pub(super) fn split(&self, record: Record) -> Option<Record> {
        let line = record.cells.first().filter(|line| !line.trim().is_empty())?;
        let cells = self.regex.captures(line).map(|found| {
            let cell = |number| found.get(number).map_or("", |group| group.as_str().trim()).to_owned();
            self.groups.iter().map(|(number, _)| cell(*number)).collect()
        });
        Some(Record { cells: cells.unwrap_or_default(), ..record })
    }
}
