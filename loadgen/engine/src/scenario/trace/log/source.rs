//! Opens a log as text, and shows how much of it has been read.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _};
use std::path::Path;
use std::time::{Duration, Instant};

use encoding_rs::WINDOWS_1252;
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

const GZIP: &[u8] = b"\x1f\x8b";
/// How other compressed files begin, and the commands that unpack them.
const PACKED: [(&[u8], &str); 4] = [
    (b"\x28\xb5\x2f\xfd", "zstdcat"),
    (b"BZh", "bzcat"),
    (b"\xfd7zXZ", "xzcat"),
    (b"PK\x03\x04", "unzip -p"),
];
/// How often a terminal gets the progress, and how often a pipe does.
const SHOWN_EVERY: Duration = Duration::from_secs(1);
const PLAIN_EVERY: Duration = Duration::from_secs(5);

pub(super) struct Source {
    file: File,
    quiet: bool,
}

impl Source {
    /// If the text is needed `twice`, this copies a pipe into a temporary file.
    pub(super) fn open(path: &Path, twice: bool, quiet: bool) -> io::Result<Self> {
        let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
        let source = Self { file: File::open(path)?, quiet };
        if !twice || source.file.metadata()?.is_file() {
            return Ok(source);
        }
        let mut file = tempfile::tempfile()?;
        io::copy(&mut source.bytes()?, &mut file)?;
        Ok(Self { file, quiet })
    }

    /// The text from its start. UTF-16 becomes UTF-8.
    pub(super) fn text(&self) -> io::Result<impl Read> {
        let mut bytes = BufReader::with_capacity(64 << 10, self.bytes()?);
        let start = bytes.fill_buf()?;
        if let Some((_, command)) = PACKED.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(io::Error::other(format!(
                "it is neither text nor gzip; use --trace <({command} FILE), or save a spreadsheet as CSV"
            )));
        }
        let bytes: Box<dyn Read> =
            if start.starts_with(GZIP) { Box::new(MultiGzDecoder::new(bytes)) } else { Box::new(bytes) };
        Ok(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(bytes))
    }

    fn bytes(&self) -> io::Result<Progress<'_>> {
        let metadata = self.file.metadata()?;
        if metadata.is_file() {
            (&self.file).rewind()?;
        }
        let style = ProgressStyle::with_template("{msg}").map_err(io::Error::other)?;
        Ok(Progress {
            file: &self.file,
            read_bytes: 0,
            all_bytes: metadata.is_file().then_some(metadata.len()),
            line: (!self.quiet).then(|| ProgressBar::no_length().with_style(style)),
            shown_at: Instant::now(),
        })
    }
}

/// Some bytes of the text. Excel saves in the system's code page, unless told otherwise.
///
/// Only the bytes that are no UTF-8 are read in that code page, so that a stray one changes no name in its line. Joined
/// files leave byte order marks at the start of a line, and rotated ones leave zeros.
pub(super) fn decoded(bytes: &[u8]) -> Cow<'_, str> {
    let bytes = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let mixed = |_| {
        let parts = bytes.utf8_chunks();
        let parts = parts.flat_map(|part| {
            [part.valid().into(), WINDOWS_1252.decode_without_bom_handling(part.invalid()).0]
        });
        Cow::from(parts.collect::<String>())
    };
    str::from_utf8(bytes).map_or_else(mixed, Cow::from)
}

struct Progress<'a> {
    file: &'a File,
    read_bytes: u64,
    all_bytes: Option<u64>,
    /// Hidden without a terminal, and cleared when it is dropped.
    line: Option<ProgressBar>,
    shown_at: Instant,
}

impl Read for Progress<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.read_bytes += count as u64;
        if let Some(line) = &self.line
            && self.shown_at.elapsed() >= if line.is_hidden() { PLAIN_EVERY } else { SHOWN_EVERY }
        {
            self.shown_at = Instant::now();
            let all = self.all_bytes.map(|bytes| format!(" of {}", HumanBytes(bytes))).unwrap_or_default();
            let text = format!("reading the trace: {}{all}", HumanBytes(self.read_bytes));
            if line.is_hidden() { log!("{text}") } else { line.set_message(text) }
        }
        Ok(count)
    }
}
