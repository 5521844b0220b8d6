//! The samples of a client's metrics. Every metric name begins with `leasehold_`.

use std::fmt;
use std::sync::atomic::AtomicU64;

use super::exposition::{self, Label};
use super::histogram::Histogram;
use super::read;

/// Writes the samples of one family, for one client.
pub(super) struct Samples<'a, 'b> {
    pub(super) f: &'a mut fmt::Formatter<'b>,
    pub(super) family: &'a str,
    /// Tells this client's series from those of others.
    pub(super) origin: Option<Label<'a>>,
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
        let labels = [self.origin.as_slice(), labels].concat();
        exposition::sample(self.f, format_args!("leasehold_{}{suffix}", self.family), &labels, value)
    }
}
