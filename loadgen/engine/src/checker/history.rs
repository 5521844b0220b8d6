//! The history of a run: grants, writes, failures and faults, in the order in which the coordinator learned
//! of them, and the machines whose clocks gave their times.
//!
//! The checker processes the same events during a run, or later from the history file of each machine.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use loadgen_record::GrantRecord;
use serde::{Deserialize, Serialize};
use tempfile::{NamedTempFile, TempPath};

const EVENT_BYTES_MAX: usize = 64 * 1024;

/// The id of a node's `number`th grant, unique over all machines of a run.
pub(crate) fn grant_id(node: u32, number: u32) -> u64 {
    u64::from(node) << 32 | u64::from(number)
}

/// The node whose grant has this id.
pub(crate) fn node_of(grant_id: u64) -> u32 {
    u32::try_from(grant_id >> 32).unwrap_or(u32::MAX)
}

/// An acquisition that was not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailedAcquisition {
    pub(crate) node: u32,
    pub(crate) key: u32,
    pub(crate) call_ns: u64,
    pub(crate) end_ns: u64,
    /// Whether the lease may have been acquired anyway.
    pub(crate) unknown: bool,
}

/// One event of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A grant that has ended, and the times of its holder's writes.
    Grant {
        record: GrantRecord,
        writes_ns: Vec<u64>,
    },
    Failure(FailedAcquisition),
    /// A fault began, for these nodes or for all.
    FaultBegan {
        fault: u64,
        nodes: Option<Vec<u32>>,
        at_ns: u64,
    },
    FaultEnded {
        fault: u64,
        at_ns: u64,
    },
    /// No later event concerns an acquisition called before this time.
    Horizon(u64),
    /// The history is complete.
    End,
}

impl Event {
    /// The same event, with its times converted to another clock, and unique fault numbers.
    pub fn on_clock(self, machine: u32, at: impl Fn(u64) -> u64) -> Self {
        let fault_of = |fault: u64| u64::from(machine) << 32 | fault;
        match self {
            Self::Grant { record, writes_ns } => Self::Grant {
                record: GrantRecord {
                    call_ns: at(record.call_ns),
                    granted_ns: at(record.granted_ns),
                    valid_until_ns: record.valid_until_ns.map(&at),
                    told_lost_ns: record.told_lost_ns.map(&at),
                    release_call_ns: record.release_call_ns.map(&at),
                    release_done_ns: record.release_done_ns.map(&at),
                    last_act_ns: at(record.last_act_ns),
                    ..record
                },
                writes_ns: writes_ns.into_iter().map(&at).collect(),
            },
            Self::Failure(failure) => {
                let (call_ns, end_ns) = (at(failure.call_ns), at(failure.end_ns));
                Self::Failure(FailedAcquisition { call_ns, end_ns, ..failure })
            }
            Self::FaultBegan { fault, nodes, at_ns } => {
                Self::FaultBegan { fault: fault_of(fault), nodes, at_ns: at(at_ns) }
            }
            Self::FaultEnded { fault, at_ns } => {
                Self::FaultEnded { fault: fault_of(fault), at_ns: at(at_ns) }
            }
            Self::Horizon(horizon_ns) => Self::Horizon(at(horizon_ns)),
            Self::End => Self::End,
        }
    }
}

/// Writes a history into a temporary file. `finish` reports the first error.
#[derive(Debug)]
pub(crate) struct HistoryWriter {
    out: BufWriter<NamedTempFile>,
    failed: Option<io::Error>,
}

impl HistoryWriter {
    /// Creates the file in the folder for results, so that it can be moved to its run.
    pub(crate) fn create(results: &Path) -> io::Result<Self> {
        let file = tempfile::Builder::new()
            .prefix(".history-")
            .permissions(Permissions::from_mode(0o666)) // less the umask: others may read the results
            .tempfile_in(results)?;
        Ok(Self { out: BufWriter::new(file), failed: None })
    }

    pub(crate) fn write(&mut self, event: &Event) {
        if self.failed.is_none() {
            self.failed = self.try_write(event).err();
        }
    }

    pub(crate) fn finish(mut self) -> io::Result<TempPath> {
        self.write(&Event::End);
        match self.failed {
            Some(error) => Err(error),
            None => {
                let file = self.out.into_inner().map_err(io::IntoInnerError::into_error)?;
                Ok(file.into_temp_path())
            }
        }
    }

    fn try_write(&mut self, event: &Event) -> io::Result<()> {
        let bytes = postcard::to_stdvec(event).map_err(io::Error::other)?;
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        self.out.write_all(&length.to_le_bytes())?;
        self.out.write_all(&bytes)
    }
}

/// Reads a history event by event.
#[derive(Debug)]
pub struct HistoryReader(BufReader<File>);

impl HistoryReader {
    pub fn open(file: &Path) -> io::Result<Self> {
        Ok(Self(BufReader::new(File::open(file)?)))
    }

    /// Fails at the end of a file that was cut off, because a complete one ends with [`Event::End`].
    pub fn next_event(&mut self) -> io::Result<Event> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let length = u32::from_le_bytes(length) as usize;
        if length > EVENT_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "an event is too long"));
        }
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes)?;
        postcard::from_bytes(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

/// The earliest call that each worker may still report. A paused worker does not report, so the checker waits
/// for it.
#[derive(Debug, Default)]
pub(crate) struct Watermarks {
    low_ns: BTreeMap<usize, u64>,
}

impl Watermarks {
    pub(crate) fn report(&mut self, worker: usize, low_ns: u64) {
        let known = self.low_ns.entry(worker).or_default();
        *known = low_ns.max(*known);
    }

    /// The worker has sent its last event.
    pub(crate) fn finish(&mut self, worker: usize) {
        self.low_ns.remove(&worker);
    }

    /// The time of the next [`Event::Horizon`]. `None` if no worker is left.
    pub(crate) fn horizon_ns(&self) -> Option<u64> {
        self.low_ns.values().min().copied()
    }
}

/// The machines that share a run.
///
/// Times from one machine come from one clock, and are compared exactly. Times from different machines have
/// been converted, and may each be off. If they differ by less than the margin, their order is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machines {
    count: u32,
    margin_ns: u64,
}

impl Machines {
    /// A run on a single machine.
    pub const ONE: Self = Self { count: 1, margin_ns: 0 };

    /// `count` machines, whose clocks may differ by up to `margin_ns`.
    pub fn sharing(count: u32, margin_ns: u64) -> Self {
        Self { count: count.max(1), margin_ns }
    }

    pub(crate) fn is_one(self) -> bool {
        self.count == 1
    }

    /// The number of the machine that runs this node, from 0.
    pub(crate) fn running(self, node: u32) -> u32 {
        node % self.count
    }

    /// How much the times of two nodes may differ.
    pub fn margin_ns(self, node: u32, other: u32) -> u64 {
        if self.running(node) == self.running(other) { 0 } else { self.margin_ns }
    }

    /// How much the times of any two nodes may differ.
    pub(crate) fn margin_max_ns(self) -> u64 {
        if self.is_one() { 0 } else { self.margin_ns }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_is_read_as_it_was_written_and_a_part_of_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let record = GrantRecord {
            grant_id: 7,
            node: 1,
            key: 3,
            token: Some(1 << 52),
            call_ns: 10,
            granted_ns: 20,
            valid_until_ns: Some(90),
            told_lost_ns: None,
            release_call_ns: Some(60),
            release_done_ns: Some(70),
            last_act_ns: 55,
            release: loadgen_record::ReleaseOutcome::Clean,
        };
        let events = [
            Event::FaultBegan { fault: 0, nodes: Some(vec![1]), at_ns: 15 },
            Event::Grant { record, writes_ns: vec![25, 55] },
            Event::Horizon(30),
        ];
        let mut writer = HistoryWriter::create(folder.path()).unwrap();
        events.iter().for_each(|event| writer.write(event));
        let file = writer.finish().unwrap();
        let mut reader = HistoryReader::open(&file).unwrap();
        for event in events.into_iter().chain([Event::End]) {
            assert_eq!(reader.next_event().unwrap(), event);
        }
        let whole = std::fs::read(&file).unwrap();
        std::fs::write(&file, &whole[..whole.len() - 1]).unwrap();
        let mut cut = HistoryReader::open(&file).unwrap();
        let error = std::iter::repeat_with(|| cut.next_event()).find_map(Result::err).unwrap();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
