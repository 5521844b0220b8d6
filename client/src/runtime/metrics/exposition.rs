//! Writes the text format of Prometheus, for all programs of this repository. The crate `prometheus-client` writes only OpenMetrics,
//! which node_exporter's textfile collector does not read. No promise of stability.

use std::fmt::{self, Display, Write};

/// The type of a metric.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// It only grows.
    Counter,
    /// It may rise and fall.
    Gauge,
    /// Its samples end in `_bucket`, `_sum` and `_count`.
    Histogram,
}

/// A label's name and value.
pub type Label<'a> = (&'a str, &'a str);

/// Writes the header of a metric. All its samples must follow.
pub fn head(out: &mut impl Write, kind: Kind, name: impl Display, help: &str) -> fmt::Result {
    let kind = match kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
        Kind::Histogram => "histogram",
    };
    writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}")
}

/// Writes a sample.
pub fn sample(
    out: &mut impl Write,
    name: impl Display,
    labels: &[Label<'_>],
    value: impl Display,
) -> fmt::Result {
    writeln!(out, "{name}{} {value}", Labels(labels))
}

/// Labels in their braces. Empty if there are none.
#[derive(Debug)]
pub struct Labels<'a>(pub &'a [Label<'a>]);

impl Display for Labels<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (label, value)) in self.0.iter().enumerate() {
            let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            write!(f, "{}{label}=\"{value}\"", if index == 0 { '{' } else { ',' })?;
        }
        f.write_str(if self.0.is_empty() { "" } else { "}" })
    }
}
