//! The rows of a log that the user selects, as with `--where`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// What a cell must be, or must not be, such as `metric_name=http_req_duration` or `status!=404`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// A title, or a number from 1.
    pub(super) column: String,
    pub(super) value: String,
    pub(super) is_negated: bool,
}

/// A row must have one of the values that are wanted in each column, and none that is negated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection(pub Vec<Condition>);

impl FromStr for Condition {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected COLUMN=VALUE or COLUMN!=VALUE, with a title or a number from 1, as in 1=REQUEST";
        let (column, value) = text.split_once('=').ok_or(EXPECTED)?;
        let is_negated = column.ends_with('!');
        let column = column.strip_suffix('!').unwrap_or(column).trim();
        if column.is_empty() || column == "0" {
            return Err(EXPECTED);
        }
        // Cells are trimmed too.
        Ok(Self { column: column.to_owned(), value: value.trim().to_owned(), is_negated })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}={}", self.column, if self.is_negated { "!" } else { "" }, self.value)
    }
}

impl Serialize for Selection {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(Condition::to_string))
    }
}

impl<'de> Deserialize<'de> for Selection {
    /// A scenario file may give one condition without a list.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = r#"expected a condition such as "1=REQUEST", or a list of them"#)]
        enum Written {
            One(String),
            Several(Vec<String>),
        }
        // The workers' messages do not tell the type of a value.
        let written = if deserializer.is_human_readable() {
            Written::deserialize(deserializer)?
        } else {
            Written::Several(Vec::deserialize(deserializer)?)
        };
        let texts = match written {
            Written::One(text) => vec![text],
            Written::Several(texts) => texts,
        };
        texts.iter().map(|text| text.parse()).collect::<Result<_, _>>().map(Self).map_err(D::Error::custom)
    }
}
