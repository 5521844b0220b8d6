//! Tables for the terminal and for pages, and the format of their numbers.

use std::fmt;
use std::io::IsTerminal;

use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, presets};
use maud::{Markup, html};
use textwrap::WordSplitter;

pub(crate) use crate::checker::whole;
use crate::measure::LONGEST_US;

/// Displayed if there is no value.
pub(crate) const NOTHING: &str = "-";

/// Begins a cell with a violation. Pages show it in red.
pub(crate) const MARK: char = '\u{2717}';

/// Ends a cell whose time may be the machine's doing. Pages say so in words.
pub(crate) const DOUBT: char = '*';
/// Those words.
pub(crate) const MAY_BE_OFF: &str = "may be off";

/// Of a bound or a difference that the runs cannot judge. With those words and "not shown", which is for safety, these
/// are all the doubts that a reader meets.
pub(crate) const UNDECIDED: &str = "undecided";

/// The columns of a terminal.
const TERMINAL_WIDTH: u16 = 80;
/// A longer head of a column may get several lines.
const HEAD_CHARS_MAX: usize = 16;
/// How many characters of a table fit across a phone, with two between columns.
const PHONE_CHARS: usize = 50;

/// Where a text goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Lines have at most 80 columns.
    Terminal,
    /// Each sentence and each row has one line, for programs that search them.
    File,
}

impl Layout {
    pub(crate) fn of(stream: &impl IsTerminal) -> Self {
        if stream.is_terminal() { Self::Terminal } else { Self::File }
    }

    /// A text without its last line break.
    pub(crate) fn line(self, text: &str) -> String {
        match self {
            Self::Terminal => {
                text.lines().map(|line| wrapped(line, 2)).collect::<String>().trim_end().to_owned()
            }
            Self::File => text.to_owned(),
        }
    }

    /// Sentences, each with its line break.
    pub(crate) fn lines(self, sentences: impl IntoIterator<Item = String>) -> String {
        sentences.into_iter().map(|sentence| self.line(&sentence) + "\n").collect()
    }

    pub(crate) fn table(self, table: &Table) -> String {
        let wide = table.to_string();
        if self == Self::File || wide.lines().all(|line| line.chars().count() <= TERMINAL_WIDTH.into()) {
            return wide;
        }
        // A remark in parentheses gets a line of its own, so that the figures stay whole.
        let broken = |cells: &Vec<String>| cells.iter().map(|cell| cell.replace(" (", "\n(")).collect();
        Table { head: broken(&table.head), rows: table.rows.iter().map(broken).collect() }.narrow()
    }
}

/// A table. Its first column contains the names of the rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    pub(crate) head: Vec<String>,
    pub(crate) rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new<H: Into<String>>(head: impl IntoIterator<Item = H>) -> Self {
        Self { head: head.into_iter().map(Into::into).collect(), rows: Vec::new() }
    }

    pub(crate) fn row<C: Into<String>>(&mut self, cells: impl IntoIterator<Item = C>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// The table for a page. If it is too wide for a phone, each row becomes a block of labelled cells there.
    pub(crate) fn html(&self) -> Markup {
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
                    tr { @for (at, (cell, head)) in row.iter().zip(&self.head).enumerate() {
                        @let cell = joined(cell);
                        @if at == 0 { th scope="row" { (cell) } }
                        @else if let Some(time) = cell.strip_suffix(DOUBT) { td data-of=(head) { (time) small { (MAY_BE_OFF) } } }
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

/// A text in lines of at most 80 columns, each with its end. All but the first are indented.
pub(crate) fn wrapped(text: &str, indent: usize) -> String {
    let indent = " ".repeat(indent);
    // Options have hyphens.
    let options = textwrap::Options::new(TERMINAL_WIDTH.into()).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options.subsequent_indent(&indent)) + "\n"
}

pub(crate) fn per_second(rate: f64) -> String {
    format!("{rate:.1}/s")
}

/// Microseconds as milliseconds. An infinite time is that of an acquisition that was not granted.
pub(crate) fn ms(us: Option<f64>) -> String {
    match us {
        None => NOTHING.to_owned(),
        Some(f64::INFINITY) => "no bound".to_owned(),
        Some(us) if us >= LONGEST_US => format!("at least {:.0}", LONGEST_US / 1e3),
        Some(us) => decimal(us / 1e3),
    }
}

/// Formats a number of milliseconds for a sentence.
pub(crate) fn length(ms: u64) -> String {
    if ms.is_multiple_of(1_000) { format!("{} s", ms / 1_000) } else { format!("{ms} ms") }
}

/// Formats a measured number of milliseconds as seconds, to a tenth.
pub(crate) fn seconds(ms: u64) -> String {
    format!("{:.1} s", ms.max(100) as f64 / 1e3)
}

/// Formats a number of nanoseconds with a suitable unit.
pub(crate) fn time(ns: f64) -> String {
    let (number, unit) = match ns {
        ns if ns < 1e6 => (ns / 1e3, "us"),
        ns if ns < 1e9 => (ns / 1e6, "ms"),
        ns => (ns / 1e9, "s"),
    };
    let digits = if number < 9.995 { 2 } else { usize::from(number < 99.95) };
    let text = format!("{number:.digits$}");
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text} {unit}")
}

/// Formats a share as a percentage, with more decimals for smaller values. Only 1 is displayed as 100 %.
pub(crate) fn percent(share: Option<f64>) -> String {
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

/// Formats a number with three decimals below 10, two below 100, and otherwise one.
pub(crate) fn decimal(number: f64) -> String {
    match number.abs() {
        size if size < 10.0 => format!("{number:.3}"),
        size if size < 100.0 => format!("{number:.2}"),
        _ => format!("{number:.1}"),
    }
}

/// `a`, `a and b`, `a, b and c`.
pub(crate) fn listed(items: &[String]) -> String {
    match items {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

/// `no faults`, `1 fault`, `2 faults`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    match count {
        0 => format!("no {noun}s"),
        1 => format!("1 {noun}"),
        _ => format!("{} {noun}s", whole(count)),
    }
}
