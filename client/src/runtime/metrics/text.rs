//! The Prometheus text format. Every metric name begins with `leasehold_`.

use std::fmt::{self, Write as _};
use std::sync::atomic::AtomicU64;

use super::histogram::Histogram;
use super::read;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// A label's name and value.
pub(super) type Label<'a> = (&'a str, &'a str);

/// Writes the samples of one family, for one client.
pub(super) struct Samples<'a, 'b> {
    pub(super) f: &'a mut fmt::Formatter<'b>,
    pub(super) family: &'a str,
    /// Tells this client's series from those of others.
    pub(super) origin: Option<Label<'a>>,
}

/// Writes the header of a metric family.
pub(super) fn head(f: &mut fmt::Formatter<'_>, kind: Kind, name: &str, help: &str) -> fmt::Result {
    let kind = match kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
        Kind::Histogram => "histogram",
    };
    writeln!(f, "# HELP leasehold_{name} {help}\n# TYPE leasehold_{name} {kind}")
}

impl Samples<'_, '_> {
    /// Writes a sample without labels of its own.
    pub(super) fn number(&mut self, value: impl fmt::Display) -> fmt::Result {
        self.sample("", &[], value)
    }

    /// Writes a counter for each value of a label.
    pub(super) fn counts(&mut self, label: &str, values: &[&str], counts: &[AtomicU64]) -> fmt::Result {
        values
            .iter()
            .zip(counts)
            .try_for_each(|(value, count)| self.sample("", &[(label, value)], read(count)))
    }

    pub(super) fn histogram(&mut self, label: Option<Label<'_>>, histogram: &Histogram) -> fmt::Result {
        let mut count = 0;
        for (bound, total) in histogram.cumulative() {
            let bound =
                bound.map_or_else(|| "+Inf".to_owned(), |bound| (bound as f64 / histogram.scale).to_string());
            let labels: Vec<_> = label.into_iter().chain([("le", bound.as_str())]).collect();
            self.sample("_bucket", &labels, total)?;
            count = total;
        }
        self.sample("_sum", label.as_slice(), histogram.sum() as f64 / histogram.scale)?;
        self.sample("_count", label.as_slice(), count)
    }

    pub(super) fn sample(
        &mut self,
        suffix: &str,
        labels: &[Label<'_>],
        value: impl fmt::Display,
    ) -> fmt::Result {
        write!(self.f, "leasehold_{}{suffix}", self.family)?;
        for (index, (label, value)) in self.origin.iter().chain(labels).enumerate() {
            write!(self.f, "{}{label}=\"{}\"", if index == 0 { '{' } else { ',' }, Escaped(value))?;
        }
        writeln!(self.f, "{} {value}", if self.origin.is_none() && labels.is_empty() { "" } else { "}" })
    }
}

/// A label value with its special characters escaped.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '\\' | '"' => write!(f, "\\{character}")?,
                '\n' => f.write_str("\\n")?,
                _ => f.write_char(character)?,
            }
        }
        Ok(())
    }
}
