//! Bytes that are written once and read at the end of a run, without taking memory meanwhile.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// How much is collected before it is written. A short run needs no file.
const TAIL_BYTES: usize = 256 << 10;

/// Records in a temporary file. Whatever cannot be written there stays in memory.
#[derive(Debug, Default)]
pub(super) struct Spool {
    file: Option<File>,
    file_bytes: u64,
    /// The records after those in the file.
    tail: Vec<u8>,
}

/// Where a record is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    offset: u64,
    bytes: usize,
}

impl Spool {
    pub(super) fn push(&mut self, record: &[u8]) -> Place {
        let place = Place { offset: self.file_bytes + self.tail.len() as u64, bytes: record.len() };
        // After a failure, the tail is beyond this point for good.
        let fills_tail = (self.tail.len()..self.tail.len() + record.len()).contains(&TAIL_BYTES);
        self.tail.extend_from_slice(record);
        if fills_tail && self.write_tail().is_ok() {
            self.file_bytes += self.tail.len() as u64;
            self.tail.clear();
        }
        place
    }

    pub(super) fn get(&self, Place { offset, bytes }: Place) -> io::Result<Vec<u8>> {
        match &self.file {
            Some(file) if offset < self.file_bytes => {
                let mut record = vec![0; bytes];
                file.read_exact_at(&mut record, offset).map(|()| record)
            }
            _ => {
                let start = usize::try_from(offset - self.file_bytes).map_err(io::Error::other)?;
                Ok(self.tail[start..start + bytes].to_vec())
            }
        }
    }

    fn write_tail(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile()?),
        };
        file.write_all_at(&self.tail, self.file_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_and_stay_in_memory_only_if_they_cannot_be_written() {
        let read_only = File::open("/dev/null").unwrap();
        for (file, stay) in [(None, false), (Some(read_only), true)] {
            let mut spool = Spool { file, ..Spool::default() };
            let records: Vec<Vec<u8>> =
                (0..=u8::MAX).map(|byte| vec![byte; usize::from(byte) * 41]).collect();
            let places: Vec<Place> = records.iter().map(|record| spool.push(record)).collect();
            assert_eq!(spool.tail.len() > TAIL_BYTES, stay);
            assert!(places.into_iter().map(|place| spool.get(place).unwrap()).eq(records));
        }
    }
}
