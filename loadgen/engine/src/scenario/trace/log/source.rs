//! Opens a log as text, and shows how much of it has been read.

use std::borrow::Cow;
use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use encoding_rs::UTF_8;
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

/// The most that is read of a pipe that is needed twice.
const COPY_GIB_MAX: u64 = 16;

pub(super) struct Source {
    file: File,
    /// What was read of a pipe that is needed twice. The first reading fills it, so that a wrong input is refused at once.
    copy: Option<File>,
    was_read: Cell<bool>,
    quiet: bool,
}

impl Source {
    /// If the text is needed `twice`, the first reading must reach its end.
    pub(super) fn open(path: &Path, twice: bool, quiet: bool) -> io::Result<Self> {
        let file = File::open(if path == Path::new("-") { Path::new("/dev/stdin") } else { path })?;
        let copy = (twice && !file.metadata()?.is_file()).then(tempfile::tempfile).transpose()?;
        Ok(Self { file, copy, was_read: Cell::new(false), quiet })
    }

    /// The text from its start, as UTF-8. Bytes that are no text become U+FFFD.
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
        Ok(DecodeReaderBytesBuilder::new()
            .encoding(Some(UTF_8))
            .bom_override(true)
            .strip_bom(true)
            .build(bytes))
    }

    fn bytes(&self) -> io::Result<Progress<'_>> {
        let (mut file, copy) = match &self.copy {
            Some(copy) if self.was_read.replace(true) => (copy, None),
            copy => (&self.file, copy.as_ref()),
        };
        let metadata = file.metadata()?;
        if metadata.is_file() {
            file.rewind()?;
        }
        let style = ProgressStyle::with_template("{msg}").map_err(io::Error::other)?;
        Ok(Progress {
            file,
            copy,
            read_bytes: 0,
            all_bytes: metadata.is_file().then_some(metadata.len()),
            line: (!self.quiet).then(|| ProgressBar::no_length().with_style(style)),
            shown_at: Instant::now(),
        })
    }
}

/// Some bytes of the text. Joined files leave byte order marks at the start of a line, and rotated ones leave zeros.
pub(super) fn decoded(bytes: &[u8]) -> Cow<'_, str> {
    let bytes = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    UTF_8.decode_with_bom_removal(bytes).0
}

struct Progress<'a> {
    file: &'a File,
    copy: Option<&'a File>,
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
        if let Some(mut copy) = self.copy {
            if self.read_bytes > COPY_GIB_MAX << 30 {
                return Err(io::Error::other(format!(
                    "the pipe has over {COPY_GIB_MAX} GiB; save it as a file"
                )));
            }
            copy.write_all(&buffer[..count])?;
        }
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
