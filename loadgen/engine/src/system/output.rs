//! Standard output and standard error, which may be closed or full.

use std::fmt::Arguments;
use std::io::{self, ErrorKind, Write as _};
use std::sync::OnceLock;

use loadgen_record::text::is_obeyed;

/// Prints a line. Unlike `println!`, it does not panic: `main` reports a failure.
#[macro_export]
macro_rules! say {
    ($($text:tt)+) => { $crate::system::output::print(format_args!("{}\n", format_args!($($text)+))) };
}

/// Prints a line to standard error. Unlike `eprintln!`, it ignores a closed pipe.
#[macro_export]
macro_rules! log {
    ($($text:tt)+) => { $crate::system::output::print_error(format_args!("{}\n", format_args!($($text)+))) };
}

/// Why standard output could not be written.
static OUTPUT_ERROR: OnceLock<io::Error> = OnceLock::new();

pub fn print(text: Arguments<'_>) {
    let mut out = io::stdout().lock();
    note_output(out.write_all(harmless(text).as_bytes()).and_then(|()| out.flush()));
}

pub fn print_error(text: Arguments<'_>) {
    io::stderr().write_all(harmless(text).as_bytes()).unwrap_or_default();
}

/// Any line may contain a file's name or text. The escapes are those of JSON, so that JSON stays valid.
fn harmless(text: Arguments<'_>) -> String {
    let escape = |c: char| {
        if is_obeyed(c) && !matches!(c, '\n' | '\t') { format!("\\u{:04x}", u32::from(c)) } else { c.into() }
    };
    text.to_string().chars().map(escape).collect()
}

/// Keeps the error of a write to standard output, unless the reader has merely gone.
pub fn note_output(written: io::Result<()>) {
    if let Err(error) = written
        && error.kind() != ErrorKind::BrokenPipe
    {
        // The first error counts.
        OUTPUT_ERROR.set(error).unwrap_or_default();
    }
}

/// The first error of a write to standard output.
pub fn output_error() -> Option<&'static io::Error> {
    OUTPUT_ERROR.get()
}
