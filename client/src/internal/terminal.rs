//! Text for people: lines and tables. What others wrote, such as the names of applications and the
//! reasons of operators, cannot control the terminal.
//!
//! For the commands `leasehold` and `leasehold-once`. No promise of stability.

use std::ffi::OsString;
use std::fmt::{Arguments, Write as _};
use std::io::{self, ErrorKind, Write as _};
use std::sync::OnceLock;

use comfy_table::{Table, presets};

use crate::error::excerpt;

/// More than the name of a lease, or a list of endpoints.
const WORD_LEN_MAX: usize = 4_096;

/// Prints a line. `println!` would panic if a pager has closed the pipe.
#[doc(hidden)]
#[macro_export]
macro_rules! __say {
    ($($text:tt)+) => { $crate::internal::terminal::print_line(format_args!($($text)+)) };
}

/// Prints a line to standard error. `eprintln!` would panic if writing fails, and end the work under a lease.
#[doc(hidden)]
#[macro_export]
macro_rules! __log {
    ($($text:tt)+) => { $crate::internal::terminal::print_error(format_args!($($text)+)) };
}

pub use {__log as log, __say as say};

static PROGRAM: OnceLock<&str> = OnceLock::new();

/// Sets the name that begins each line on standard error, in place of `leasehold`.
pub fn set_program(name: &'static str) {
    PROGRAM.get_or_init(|| name);
}

pub fn print_line(line: Arguments<'_>) {
    print(&escaped(&line.to_string()));
}

pub fn print_error(line: Arguments<'_>) {
    let program = PROGRAM.get().unwrap_or(&"leasehold");
    // If the line cannot be printed, the exit status still reports the failure.
    let _ = writeln!(io::stderr(), "{}: {}", program, escaped(&without_long_words(&line.to_string())));
}

/// Prints lines of this program's own text. Ignores a closed pipe, because the reader has seen enough. Any
/// other error ends this process.
pub fn print(lines: &str) {
    if let Err(error) = writeln!(io::stdout(), "{lines}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        log!("cannot write the output: {error}");
        std::process::exit(1);
    }
}

/// Prints JSON. It has its own escapes for characters that a terminal would obey, and parsers undo them.
pub fn print_json(json: &str) {
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        if character == '\n' || is_syntax(character) || character.escape_debug().len() == 1 {
            text.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            // Writing to a string cannot fail.
            write!(text, "\\u{unit:04x}").unwrap_or_default();
        }
    }
    print(&text);
}

/// An error with only the start of each word that is too long to be anything but a bad value.
#[must_use]
pub fn without_long_words(error: &str) -> String {
    let shorten = |word: &str| if word.len() > WORD_LEN_MAX { excerpt(word) } else { word.to_owned() };
    Vec::from_iter(error.split(' ').map(shorten)).join(" ")
}

/// The start of an argument. A parser repeats a bad value in full, so let it word its error for these.
#[must_use]
pub fn shortened(argument: OsString) -> OsString {
    argument.into_string().map_or_else(|bytes| bytes, |text| excerpt(&text).into())
}

/// Prints a table with a heading.
pub fn print_table<const COLUMNS: usize>(
    head: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_header(head)
        .add_rows(rows.into_iter().map(|row| row.map(|cell| escaped(&cell))));
    table.column_iter_mut().for_each(|column| _ = column.set_padding((0, 2)));
    print(&table.trim_fmt());
}

/// Escapes characters that a terminal would obey or hide.
fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for part in text.split_inclusive(is_syntax) {
        let end = part.strip_suffix(is_syntax).map_or(part.len(), str::len);
        shown.extend(part[..end].escape_debug());
        shown.push_str(&part[end..]);
    }
    shown
}

/// Whether `escape_debug` escapes a character only because it has a meaning in string literals.
const fn is_syntax(character: char) -> bool {
    matches!(character, '"' | '\'' | '\\')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_reaches_the_terminal_as_a_command() {
        assert_eq!(escaped("{\"a\": \"it's \\ fine, ü\"}"), "{\"a\": \"it's \\ fine, ü\"}");
        let hostile = escaped("a\u{1b}[2J\nb\r\u{202e}c\u{9b}");
        assert_eq!(hostile, r"a\u{1b}[2J\nb\r\u{202e}c\u{9b}");
        assert_eq!(escaped(&hostile), hostile);
    }

    #[test]
    fn an_error_keeps_its_remedy_and_the_longest_name() {
        let (name, value) = ("n".repeat(1_024), "v".repeat(50_000));
        let error = without_long_words(&format!("{name}  {value} is bad;\nremove it"));
        assert_eq!(error, format!("{name}  {}… is bad;\nremove it", &value[..200]));
    }
}
