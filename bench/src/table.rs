//! Tables for measurements of any kind, with several repeats.

use std::fmt;
use std::path::Path;

use comfy_table::{Cell, CellAlignment, Table, presets};
use serde::Serialize;

use crate::contender::Failure;
use crate::machine::Machine;
use crate::output;

/// The results of a measurement, row by row.
#[derive(Clone, Debug, Serialize)]
pub struct Findings {
    /// When the measurement started, in UTC.
    pub started: String,
    /// The machine.
    pub machine: Machine,
    /// What was measured, in one sentence.
    pub what: String,
    /// The names of the columns, with their units last.
    pub columns: Vec<&'static str>,
    /// The rows.
    pub rows: Vec<Row>,
}

impl Findings {
    /// Prints a table, and writes it to `<name>.txt` in the folder `out`, or in `results/bench-<utc>`. Writes the
    /// same figures to `<name>.json`.
    ///
    /// # Errors
    /// If the folder cannot be written to.
    pub fn write(&self, out: Option<&Path>, name: &str) -> Result<(), Failure> {
        let folder = output::folder(out, "bench", &self.started);
        output::write(&folder, &format!("{name}.txt"), &format!("{name}.json"), &self.to_string(), self)
    }
}

/// One row: a contender under one load.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The name of the row.
    pub label: String,
    /// For each column, the values of all repeats in order.
    pub values: Vec<Vec<f64>>,
}

impl Row {
    /// A row without values.
    #[must_use]
    pub fn new(label: impl Into<String>, columns: usize) -> Self {
        Self { label: label.into(), values: vec![Vec::new(); columns] }
    }

    /// Adds a repeat, with one value for each column.
    pub fn add(&mut self, values: &[f64]) {
        self.values.iter_mut().zip(values).for_each(|(column, &value)| column.push(value));
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new();
        let headings = std::iter::once("").chain(self.columns.iter().copied()).map(Cell::new);
        table.load_style(presets::ASCII_MARKDOWN).set_header(headings.collect::<Vec<_>>());
        for Row { label, values } in &self.rows {
            let cells =
                values.iter().map(|values| Spread::of(values.iter().copied()).map_or_else(String::new, text));
            table.add_row(std::iter::once(label.clone()).chain(cells));
        }
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        let repeats = self.rows.iter().flat_map(|row| row.values.iter().map(Vec::len)).max().unwrap_or(0);
        writeln!(f, "{}: {}", self.started, self.machine)?;
        writeln!(f, "{}; {repeats} repeats, contenders taking turns; median (min - max)\n", self.what)?;
        writeln!(f, "{table}")
    }
}

/// The median and the range of several values.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Spread {
    /// The smallest.
    min: f64,
    /// Half are smaller.
    median: f64,
    /// The largest.
    max: f64,
}

impl Spread {
    /// Returns `None` if there are no values.
    fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let (&min, &max) = (values.first()?, values.last()?);
        let (low, high) = (values[(values.len() - 1) / 2], values[values.len() / 2]);
        Some(Self { min, median: low.midpoint(high), max })
    }
}

/// Uses as many decimals as are significant.
fn text(Spread { min, median, max }: Spread) -> String {
    let decimals = match median.abs() {
        size if size >= 100.0 => 0,
        size if size >= 10.0 => 1,
        _ => 3,
    };
    format!("{median:.decimals$} ({min:.decimals$} - {max:.decimals$})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_lies_between_the_two_in_the_middle() {
        let spread = |values: &[f64]| Spread::of(values.iter().copied());
        assert_eq!(spread(&[]), None);
        assert_eq!(spread(&[3.0]), Some(Spread { min: 3.0, median: 3.0, max: 3.0 }));
        assert_eq!(spread(&[9.0, 1.0, 2.0]), Some(Spread { min: 1.0, median: 2.0, max: 9.0 }));
        assert_eq!(spread(&[4.0, 1.0, 9.0, 2.0]), Some(Spread { min: 1.0, median: 3.0, max: 9.0 }));
    }
}
