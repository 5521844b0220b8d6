//! The columns of a log, as the user names them.

use std::fmt;
use std::str::FromStr;

/// What a row tells.
pub(super) const ROLES: [&str; 3] = ["time", "name", "hold"];
/// That of Windows.
pub(super) const TICK_NS: f64 = 100.0;

/// Where a log has its times, names and holds, such as `time=Date+Time,name=3:path,hold=elapsed:ms`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Columns {
    text: String,
    /// By [`ROLES`]. A column that is not named is found by its title.
    pub(super) named: [Option<Named>; 3],
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Named {
    /// Titles, or numbers from 1. Their cells are joined.
    pub(super) parts: Vec<String>,
    pub(super) unit_ns: Option<f64>,
    /// Whether only the path of a URL or a request line counts.
    pub(super) takes_path: bool,
}

/// The length of a unit.
pub(super) fn unit_ns(unit: &str) -> Option<f64> {
    match unit {
        "s" | "sec" | "secs" | "seconds" => Some(1e9),
        "ms" | "millis" | "milliseconds" => Some(1e6),
        "us" | "\u{b5}s" | "\u{3bc}s" | "micros" | "microseconds" => Some(1e3),
        "100ns" => Some(TICK_NS),
        "ns" | "nanos" | "nanoseconds" => Some(1.0),
        _ => None,
    }
}

/// The shortest name of the unit with this length.
pub(super) fn unit_name(length_ns: f64) -> Option<&'static str> {
    ["s", "ms", "us", "100ns", "ns"].into_iter().find(|unit| unit_ns(unit) == Some(length_ns))
}

impl FromStr for Columns {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected a title or a number from 1 for time, name or hold, once each, as in \
            time=1,name=path,hold=elapsed:ms";
        let mut named = [None, None, None];
        for choice in text.split_terminator(',') {
            let (role, column) = choice.split_once('=').ok_or(EXPECTED)?;
            let role = ROLES.iter().position(|known| *known == role.trim()).ok_or(EXPECTED)?;
            // A title may have a colon too.
            let with_unit = column.rsplit_once(':').map(|(column, unit)| (column, unit_ns(unit.trim())));
            let (column, unit_ns) =
                with_unit.filter(|(_, unit_ns)| unit_ns.is_some()).unwrap_or((column, None));
            let of_path =
                column.trim().strip_suffix(":path").filter(|rest| ROLES[role] == "name" && !rest.is_empty());
            let (column, takes_path) = (of_path.unwrap_or(column), of_path.is_some());
            let parts: Vec<String> = column.split('+').map(|part| part.trim().to_owned()).collect();
            if named[role].is_some() || parts.iter().any(|part| part.is_empty() || part == "0") {
                return Err(EXPECTED);
            }
            named[role] = Some(Named { parts, unit_ns, takes_path });
        }
        Ok(Self { text: text.to_owned(), named })
    }
}

impl fmt::Display for Columns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
