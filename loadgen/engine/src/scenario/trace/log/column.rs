//! One column of a log: how its title or number finds it, and its cell in a row.

use std::borrow::Cow;

use loadgen_record::text::{argument, printable};

use super::cell::{NO_LENGTH, NO_UNIT};
use super::pattern::OR_A_PATTERN;
use crate::scenario::trace::columns::{Columns, Named, unit_name, unit_ns};
use crate::scenario::trace::name::{path, quoted};

/// What the columns of times, names and holds may be called, in order of preference.
pub(super) const TITLES: [&[&str]; 3] = [
    &["time", "timestamp", "starttime", "start", "datetime", "ts", "date"],
    &["name", "lockname", "lock", "key", "label", "path", "url", "uri", "csuristem", "urlpath", "requesturi"],
    &["hold", "holdtime", "held", "duration", "elapsed"],
];
/// k6 has a row for each metric of a request, and calls their column so.
pub(super) const KIND_TITLES: [&str; 2] = ["metric_name", "metric"];

/// Excel saves in the system's code page, unless told otherwise.
pub(super) const NOT_UTF_8: &str = "is not UTF-8; save the file as \"CSV UTF-8\", or name its encoding in --trace <(iconv -f windows-1252 -t utf-8 FILE)";

#[derive(Clone)]
pub(super) struct Column {
    /// The positions of its cells.
    pub(super) parts: Vec<usize>,
    pub(super) unit_ns: Option<f64>,
    /// Whether only the path of a URL counts.
    pub(super) takes_path: bool,
}

impl Column {
    /// The column with the earliest of these titles, in any letter case, and perhaps with a unit.
    pub(super) fn find(header: &[String], titles: &[&str]) -> Option<Self> {
        let letters = |cell: &String| cell.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        let header: Vec<String> = header.iter().map(letters).collect();
        titles.iter().find_map(|title| {
            header.iter().enumerate().find_map(|(at, cell)| {
                let unit_ns = match cell.strip_prefix(title)? {
                    "" | "utc" => None,
                    unit => Some(unit_ns(unit.trim_start_matches("in"))?),
                };
                Some(Self { parts: vec![at], unit_ns, takes_path: false })
            })
        })
    }

    fn named(header: &[String], named: &Named) -> Option<Self> {
        let parts: Vec<usize> =
            named.parts.iter().map(|part| position(header, part)).collect::<Option<_>>()?;
        let title = header.get(*parts.first()?);
        Some(Self { parts, unit_ns: named.unit_ns.or_else(|| unit_in(title?)), takes_path: named.takes_path })
    }

    /// The column of each role under this header.
    pub(super) fn all(header: &[String], columns: &Columns) -> [Option<Self>; 3] {
        [0, 1, 2].map(|role| match &columns.named[role] {
            Some(named) => Self::named(header, named),
            None => Self::find(header, TITLES[role]),
        })
    }

    /// Empty if the row lacks it.
    pub(super) fn of<'a>(&self, cells: &'a [String]) -> Cow<'a, str> {
        let cell = |at: &usize| match cells.get(*at) {
            Some(cell) if self.takes_path => path(cell),
            cell => cell.map_or("", String::as_str),
        };
        match &self.parts[..] {
            [at] => cell(at).into(),
            parts => parts.iter().map(cell).collect::<Vec<_>>().join(" ").trim().to_owned().into(),
        }
    }

    /// As `--columns` names it, without a unit.
    pub(super) fn title(&self, header: &[String]) -> String {
        let parts: Vec<String> = self.parts.iter().map(|at| title(header, *at)).collect();
        parts.join("+") + if self.takes_path { ":path" } else { "" }
    }

    /// As `--columns` takes it: with its unit, and by number if that option would misread its title.
    pub(super) fn option(&self, header: &[String]) -> String {
        let part = |at: &usize| {
            let title = title(header, *at);
            let is_plain = format!("name={title}").parse::<Columns>().is_ok_and(|columns| {
                matches!(&columns.named, [None, Some(named), None] if named.parts == [title.as_str()])
            });
            if is_plain && position(header, &title) == Some(*at) {
                title
            } else {
                at.saturating_add(1).to_string()
            }
        };
        let of_title = header.get(self.parts[0]).and_then(|title| unit_in(title));
        let unit = self.unit_ns.filter(|unit_ns| Some(*unit_ns) != of_title).and_then(unit_name);
        let suffix = unit.or_else(|| self.takes_path.then_some("path")).map(|suffix| format!(":{suffix}"));
        self.parts.iter().map(part).collect::<Vec<_>>().join("+") + &suffix.unwrap_or_default()
    }

    /// Says why one of its cells cannot be read.
    pub(super) fn complaint(&self, header: &[String], role: &str, cell: &str, why: &str) -> String {
        let (title, shown) = (self.title(header), quoted(cell));
        match why {
            _ if cell.is_empty() => format!(
                "the {role} is missing in column {title}; check --columns, or skip such rows with --where {}",
                argument(&format!("{}!=", self::title(header, self.parts[0])))
            ),
            _ if cell.contains(char::REPLACEMENT_CHARACTER) => format!("the {role} {shown} {NOT_UTF_8}"),
            NO_UNIT => format!(
                "the {role} {shown} {why}; add {role}={title}:UNIT to --columns, with s, ms, us, 100ns or ns"
            ),
            NO_LENGTH => format!("the {role} {shown} {why}. {OR_A_PATTERN}"),
            _ => format!("the {role} {shown} {why}"),
        }
    }
}

/// The unit at the end of a title, as in `Took (ms)` or `durationMillis`.
fn unit_in(title: &str) -> Option<f64> {
    let word = title.rsplit(|c: char| !c.is_alphanumeric()).find(|word| !word.is_empty())?;
    let hump = word.rfind(char::is_uppercase).filter(|at| word[..*at].ends_with(char::is_lowercase));
    unit_ns(&word.to_lowercase()).or_else(|| unit_ns(&word[hump?..].to_lowercase()))
}

/// Where the column with this title, or this number from 1, is.
pub(super) fn position(header: &[String], column: &str) -> Option<usize> {
    match column.parse::<usize>() {
        Ok(number) => number.checked_sub(1),
        Err(_) => (header.iter().position(|title| title == column))
            .or_else(|| header.iter().position(|title| title.eq_ignore_ascii_case(column))),
    }
}

/// The title at this position, or else its number.
pub(super) fn title(header: &[String], at: usize) -> String {
    let title = header.get(at).filter(|title| !title.is_empty());
    title.map_or_else(|| at.saturating_add(1).to_string(), |title| printable(&format!("{title:.100}")))
}
