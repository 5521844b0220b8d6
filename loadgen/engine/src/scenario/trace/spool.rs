//! A trace's rows in a temporary file. Logs are seldom in order, so it has sorted chunks, which readers merge.
//!
//! The file has no name, so it vanishes however loadgen ends. Workers inherit its descriptor.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};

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
    file: File,
    chunk: Vec<Row>,
}

impl SpoolWriter {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self { file: tempfile::tempfile()?, chunk: Vec::new() })
    }

    pub(super) fn push(&mut self, row: Row) -> io::Result<()> {
        self.chunk.push(row);
        if self.chunk.len() == CHUNK_ROWS { self.write_chunk() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> io::Result<Spool> {
        self.write_chunk()?;
        fcntl_setfd(&self.file, FdFlags::empty())?;
        Ok(Spool { descriptor: self.file.as_raw_fd(), _owner: Some(Arc::new(self.file)) })
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(self.chunk.len() * ROW_BYTES);
        self.chunk.sort_by_key(|row| row.time_ns);
        self.chunk.drain(..).for_each(|row| row.write(&mut bytes));
        self.file.write_all(&bytes)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Spool {
    descriptor: RawFd,
    /// Keeps the file open in the process that wrote it.
    #[serde(skip)]
    _owner: Option<Arc<File>>,
}

impl PartialEq for Spool {
    fn eq(&self, other: &Self) -> bool {
        self.descriptor == other.descriptor
    }
}

impl Spool {
    /// All rows, by their times, and then in the order of the log.
    pub(super) fn sorted(&self) -> io::Result<impl Iterator<Item = Row> + use<>> {
        const CHUNK_BYTES: usize = CHUNK_ROWS * ROW_BYTES;
        let file = Arc::new(File::open(format!("/dev/fd/{}", self.descriptor))?);
        let (mut chunks, mut firsts) = (Vec::new(), BinaryHeap::new());
        for position in (0..file.metadata()?.len()).step_by(CHUNK_BYTES) {
            let mut chunk =
                BufReader::new(Cursor { file: Arc::clone(&file), position }.take(CHUNK_BYTES as u64));
            firsts.extend(Row::read(&mut chunk).map(|row| Reverse((row.time_ns, chunks.len(), row))));
            chunks.push(chunk);
        }
        Ok(std::iter::from_fn(move || {
            let Reverse((_, at, row)) = firsts.pop()?;
            firsts.extend(Row::read(&mut chunks[at]).map(|next| Reverse((next.time_ns, at, next))));
            Some(row)
        }))
    }
}

/// Has its own position, because on some systems all readers share that of the file.
struct Cursor {
    file: Arc<File>,
    position: u64,
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(buffer, self.position).inspect(|count| self.position += *count as u64)
    }
}
