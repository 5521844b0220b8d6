//! Finds rows that can be read, but probably not as the user means them.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use loadgen_record::text::{counted, whole};

use super::column::title;
use super::dialect::{Format, Record};
use super::layout::Layout;
use crate::scenario::trace::name::{is_url, quoted};

/// How many rows of each length are compared, and the most cells of such a row.
const ROWS_MAX: usize = 100;
const CELLS_MAX: usize = 128;
/// By how much two columns must be more alike than two others, where 4 is the most. Chance makes up less.
const LIKENESS_GAP: f64 = 0.75;

/// What the replayed rows have shown so far.
#[derive(Default)]
pub(super) struct Misreads {
    rows: u64,
    /// How many rows have no URL although only its path counts, with the line and the cell of the first.
    without_url: Option<(u64, u64, String)>,
    by_length: BTreeMap<usize, Rows>,
    /// The first line in which each group of a pattern captured something that was not read.
    ignored: BTreeMap<usize, u64>,
}

/// The rows with one number of cells.
struct Rows {
    count: u64,
    first_line: u64,
    /// The cells of the first rows.
    sample: Vec<Vec<Look>>,
}

/// The hashes of a cell's text and of its shape.
type Look = [u64; 2];

impl Misreads {
    /// Takes note of a row that is replayed.
    pub(super) fn note(&mut self, layout: &Layout, Record { line, cells, .. }: &Record) {
        self.rows += 1;
        for at in layout.ignored(cells) {
            self.ignored.entry(at).or_insert(*line);
        }
        if layout.name.takes_path {
            let mut parts = layout.name.parts.iter().filter_map(|at| cells.get(*at));
            // Servers write dashes for a request that they could not read.
            let is_blank = |cell: &&String| cell.trim_matches(['-', ' ']).is_empty();
            if !parts.clone().any(|cell| is_url(cell))
                && let Some(cell) = parts.find(|cell| !is_blank(cell))
            {
                self.without_url.get_or_insert_with(|| (0, *line, quoted(cell))).0 += 1;
            }
        }
        if !layout.has_fields() && layout.dialect.format != Format::Monitor && cells.len() <= CELLS_MAX {
            let new = || Rows { count: 0, first_line: *line, sample: Vec::new() };
            let rows = self.by_length.entry(cells.len()).or_insert_with(new);
            rows.count += 1;
            if rows.sample.len() < ROWS_MAX {
                rows.sample.push(cells.iter().map(|cell| look(cell)).collect());
            }
        }
    }

    /// A warning for each kind of misread.
    pub(super) fn warnings(&self, layout: &Layout) -> Vec<String> {
        let without_url = self.without_url.as_ref().map(|(count, line, cell)| {
            format!(
                "column {} has no URL in {} of {}, so those names are no paths (first: line {line}, {cell}). Check \
                 --columns, or pick the path with --pattern",
                layout.name.title(&layout.header).trim_end_matches(":path"),
                whole(*count),
                counted(self.rows, "row"),
            )
        });
        let mut columns = layout.name.parts.iter().chain(layout.hold.iter().flat_map(|hold| &hold.parts));
        let ignored = self.ignored.iter().map(|(at, line)| {
            format!(
                "the group {} is ignored (first: line {line}). A row has one time, name and hold; join groups as in \
                 --columns time=day+clock, or capture a hold together with its units, as in (?<hold>\\d+s \\d+ms)",
                title(&layout.header, *at)
            )
        });
        let shift = columns.find_map(|at| self.shift(*at, &layout.header));
        without_url.into_iter().chain(shift).chain(ignored).collect()
    }

    /// Says if rows of another length than the usual one have this column at another position.
    fn shift(&self, at: usize, header: &[String]) -> Option<String> {
        let (length, usual) = self.by_length.iter().max_by_key(|(_, rows)| rows.count)?;
        let is_shifted = |(other_length, other): &(&usize, &Rows)| {
            let (short, long) = if *other_length < length { (*other, usual) } else { (usual, *other) };
            let in_place = likeness(short, at, long, at);
            // The user may have counted the columns in a row of either length.
            let moves = (1..=length.abs_diff(**other_length))
                .flat_map(|by| [Some((at, at + by)), at.checked_sub(by).map(|from| (from, at))]);
            moves.flatten().any(|(from, to)| likeness(short, from, long, to) > in_place + LIKENESS_GAP)
        };
        let (other_length, other) = self.by_length.iter().find(is_shifted)?;
        Some(format!(
            "rows seem to differ in their number of columns before column {}, so it holds different things: line {} \
             has {length} columns, and line {} has {other_length}. Pick the cell with --pattern",
            title(header, at),
            usual.first_line,
            other.first_line,
        ))
    }
}

/// How much a column of some rows, and the one before it, look like two columns of other rows. From 0 to 4.
///
/// The column after it does not count, because free text often begins there.
fn likeness(a: &Rows, in_a: usize, b: &Rows, in_b: usize) -> f64 {
    let pairs = [Some((in_a, in_b)), in_a.checked_sub(1).zip(in_b.checked_sub(1))];
    let overlap = |(in_a, in_b), aspect| {
        let (of_a, of_b) = (a.shares(in_a, aspect), b.shares(in_b, aspect));
        of_a.iter().filter_map(|(hash, share)| Some(share.min(*of_b.get(hash)?))).sum::<f64>()
    };
    pairs.into_iter().flatten().map(|pair| overlap(pair, 0) + overlap(pair, 1)).sum()
}

impl Rows {
    /// The share of each text in a column, or that of each shape.
    fn shares(&self, at: usize, aspect: usize) -> HashMap<u64, f64> {
        let mut shares = HashMap::new();
        for look in self.sample.iter().filter_map(|cells| cells.get(at)) {
            *shares.entry(look[aspect]).or_default() += 1.0 / self.sample.len() as f64;
        }
        shares
    }
}

/// The shape tells numbers, words, paths and quoted texts apart, and is the same for most cells of a column.
fn look(cell: &str) -> Look {
    let opening = cell.chars().next().filter(|c| !c.is_alphanumeric());
    let is_capitalized = cell.starts_with(char::is_uppercase) && cell.contains(char::is_lowercase);
    let shape = (opening, is_capitalized, cell.contains(char::is_alphabetic), cell.contains(' '));
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    [hasher.hash_one(cell), hasher.hash_one(shape)]
}
