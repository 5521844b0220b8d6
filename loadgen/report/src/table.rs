//! Tables for the terminal and for pages.

use std::fmt;

use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, Width, presets};
use loadgen_record::text::{DOUBT, Layout, TERMINAL_WIDTH};
use maud::{Markup, html};

/// Begins a cell with a violation. Pages show it in red.
pub(crate) const MARK: char = '\u{2717}';

/// A longer head of a column may get several lines.
const HEAD_CHARS_MAX: usize = 16;
/// A longer name of a row may get several lines.
const ROW_NAME_CHARS_MAX: usize = 19;
/// How many characters of a table fit across a phone, with two between columns.
const PHONE_CHARS: usize = 50;

/// A table. Its first column contains the names of the rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    pub head: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new<H: Into<String>>(head: impl IntoIterator<Item = H>) -> Self {
        Self { head: head.into_iter().map(Into::into).collect(), rows: Vec::new() }
    }

    pub fn row<C: Into<String>>(&mut self, cells: impl IntoIterator<Item = C>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// Adds a row that heads those below it.
    pub fn section(&mut self, heading: &str) {
        self.row([heading].into_iter().chain(self.head.iter().skip(1).map(|_| "").collect::<Vec<_>>()));
    }

    /// Whether it has a figure that may be off.
    pub fn has_mark(&self) -> bool {
        self.rows.iter().flatten().any(|cell| cell.ends_with(DOUBT))
    }

    /// Whether a terminal shows each figure in one line. The head and the longest names of rows may take several.
    pub(crate) fn fits_terminal(&self) -> bool {
        self.padding().is_some()
    }

    /// The most spaces on each side of a cell with which it fits a terminal.
    fn padding(&self) -> Option<u16> {
        let width = |padding| self.least_widths(padding).iter().map(|width| width + 1).sum::<usize>();
        [1, 0].into_iter().find(|padding| width(*padding) < TERMINAL_WIDTH.into())
    }

    /// What each column needs for its rows and the words of its head, with its padding.
    fn least_widths(&self, padding: u16) -> Vec<usize> {
        let width = |(at, head): (usize, &String)| {
            let lines = self.rows.iter().filter_map(|row| row.get(at)).flat_map(|cell| cell.lines());
            let words = head.split_whitespace().map(|word| word.chars().count().min(HEAD_CHARS_MAX));
            let most = if at == 0 { ROW_NAME_CHARS_MAX } else { usize::MAX };
            lines.map(|line| line.chars().count().min(most)).chain(words).max().unwrap_or(0)
                + 2 * usize::from(padding)
        };
        self.head.iter().enumerate().map(width).collect()
    }

    pub fn laid_out(&self, layout: Layout) -> String {
        let wide = self.to_string();
        if layout == Layout::File || wide.lines().all(|line| line.chars().count() <= TERMINAL_WIDTH.into()) {
            return wide;
        }
        let has_remarks = self.rows.iter().flatten().any(|cell| cell.contains(" ("));
        if self.padding().is_some_and(|padding| padding > 0 || !has_remarks) {
            return self.narrow();
        }
        // A remark in parentheses gets a line of its own, so that the figures stay whole.
        let broken = |cells: &Vec<String>| cells.iter().map(|cell| cell.replace(" (", "\n(")).collect();
        Self { head: broken(&self.head), rows: self.rows.iter().map(broken).collect() }.narrow()
    }

    /// The table for a page. If it is too wide for a phone, each row becomes a block of labelled cells there.
    pub fn html(&self) -> Markup {
        // A number keeps its unit.
        let joined = |cell: &str| cell.replace(" %", "\u{a0}%").replace(" ms", "\u{a0}ms");
        let longest_word = |column: usize| {
            let cells = self.rows.iter().chain([&self.head]).filter_map(|row| row.get(column));
            cells.filter_map(|cell| joined(cell).split(' ').map(|word| word.chars().count()).max()).max()
        };
        let chars: usize = (0..self.head.len()).filter_map(longest_word).map(|chars| chars + 2).sum();
        html! {
            div.scroll.wide[chars > PHONE_CHARS] { table {
                thead { tr { @for cell in &self.head { th { (cell) } } } }
                tbody { @for row in &self.rows {
                    tr.section[row.iter().skip(1).all(String::is_empty)] { @for (at, (cell, head)) in row.iter().zip(&self.head).enumerate() {
                        @let cell = joined(cell);
                        @if at == 0 { th scope="row" { (cell) } }
                        @else { td.bad[cell.starts_with(MARK)] data-of=(head) { (cell) } }
                    } }
                } }
            } }
        }
    }

    /// The table for a terminal of 80 columns. Cells with several words get several lines if they must.
    pub(crate) fn narrow(&self) -> String {
        let mut table = self.markdown();
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(TERMINAL_WIDTH);
        if let Some(padding) = self.padding() {
            table.column_iter_mut().for_each(|column| _ = column.set_padding((padding, padding)));
            let least = self
                .least_widths(padding)
                .into_iter()
                .map(|width| u16::try_from(width).unwrap_or(TERMINAL_WIDTH));
            table.set_constraints(least.map(|width| ColumnConstraint::LowerBoundary(Width::Fixed(width))));
            return format!("{table}\n");
        }
        for (at, column) in table.column_iter_mut().enumerate().skip(1) {
            let is_short = self.head.get(at).is_some_and(|head| head.len() <= HEAD_CHARS_MAX);
            if is_short && !self.rows.iter().any(|row| row.get(at).is_some_and(|cell| cell.contains(' '))) {
                column.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        format!("{table}\n")
    }

    /// All columns except the first are right-aligned.
    fn markdown(&self) -> comfy_table::Table {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::ASCII_MARKDOWN).set_header(&self.head).add_rows(&self.rows);
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        table
    }
}

impl fmt::Display for Table {
    /// Formats the table as Markdown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.markdown())
    }
}
