//! A trace's rows in a temporary file. Logs are seldom in order, so it has sorted chunks, which readers merge.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tempfile::{NamedTempFile, TempPath};

const ROW_BYTES: usize = 20;
const CHUNK_ROWS: usize = if cfg!(test) { 3 } else { 1 << 20 };

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) time_ns: i64,
    pub(super) key: u32,
    pub(super) hold_ns: u64,
}

impl Row {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend(self.time_ns.to_le_bytes());
        bytes.extend(self.key.to_le_bytes());
        bytes.extend(self.hold_ns.to_le_bytes());
    }

    /// `None` at the end. After an error, the run lacks arrivals, and says so.
    fn read(chunk: &mut impl Read) -> Option<Self> {
        let mut bytes = [0; ROW_BYTES];
        chunk.read_exact(&mut bytes).ok()?;
        Some(Self {
            time_ns: i64::from_le_bytes(*bytes.first_chunk()?),
            key: u32::from_le_bytes(*bytes[8..].first_chunk()?),
            hold_ns: u64::from_le_bytes(*bytes.last_chunk()?),
        })
    }
}

pub(super) struct SpoolWriter {
    file: NamedTempFile,
    chunk: Vec<Row>,
}

impl SpoolWriter {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self { file: NamedTempFile::new()?, chunk: Vec::new() })
    }

    pub(super) fn push(&mut self, row: Row) -> io::Result<()> {
        self.chunk.push(row);
        if self.chunk.len() == CHUNK_ROWS { self.write_chunk() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> io::Result<Spool> {
        self.write_chunk()?;
        Ok(Spool { path: self.file.path().to_owned(), _removal: Some(Arc::new(self.file.into_temp_path())) })
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(self.chunk.len() * ROW_BYTES);
        self.chunk.sort_unstable();
        self.chunk.drain(..).for_each(|row| row.write(&mut bytes));
        self.file.write_all(&bytes)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Spool {
    path: PathBuf,
    /// Only the process that wrote the file removes it.
    #[serde(skip)]
    _removal: Option<Arc<TempPath>>,
}

impl PartialEq for Spool {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Spool {
    /// All rows, by their times.
    pub(super) fn sorted(&self) -> io::Result<impl Iterator<Item = Row> + use<>> {
        const CHUNK_BYTES: usize = CHUNK_ROWS * ROW_BYTES;
        let (mut chunks, mut firsts) = (Vec::new(), BinaryHeap::new());
        for start in (0..self.path.metadata()?.len()).step_by(CHUNK_BYTES) {
            let mut file = File::open(&self.path)?;
            file.seek(SeekFrom::Start(start))?;
            let mut chunk = BufReader::new(file.take(CHUNK_BYTES as u64));
            firsts.extend(Row::read(&mut chunk).map(|row| Reverse((row, chunks.len()))));
            chunks.push(chunk);
        }
        Ok(std::iter::from_fn(move || {
            let Reverse((row, at)) = firsts.pop()?;
            firsts.extend(Row::read(&mut chunks[at]).map(|next| Reverse((next, at))));
            Some(row)
        }))
    }
}
