//! The messages between the coordinator and each worker.

use std::io;

use futures::{SinkExt, StreamExt};
use loadgen_record::{Delays, Interval, RenewalTimes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;
use tokio_util::bytes::Bytes;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use crate::checker::Event;
use crate::locks::{Cause, NotGranted};
use crate::plan::Plan;
use crate::probe::Counts;

/// More than the histograms of all phases ever need.
const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A message from the coordinator to a worker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Connect these nodes of the plan. `paused` tells whether faults will pause them.
    Assign { plan: Box<Plan>, nodes: Vec<u32>, paused: bool },
    /// Begin at this time on the machine-wide clock.
    Begin { start_ns: u64 },
    /// Send no further arrivals, and finish the current ones.
    Stop,
}

/// A message from a worker to the coordinator. Once the run has begun, each frame has a list of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// All nodes are connected.
    Ready {
        /// Whether the worker may use a real-time priority.
        real_time: bool,
        /// What its programs say about their library and settings.
        program: Option<String>,
    },
    /// A node could not connect, or its program has failed during the run, for this reason.
    Failed(String),
    /// An acquisition that was due at `due_ns` has ended, with its lease if it was granted.
    Ended {
        /// The acquisition, as the checker gets it.
        event: Event,
        due_ns: u64,
        /// Why it was not granted. `None` if it was.
        refusal: Option<NotGranted>,
    },
    /// All calls that remain to be reported were made at or after this time.
    Horizon(u64),
    Progress(Box<WorkerProgress>),
    /// The last report.
    Done(WorkerUsage),
}

/// A worker's measurements, reported every second.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WorkerProgress {
    /// When the report was made.
    pub(crate) at_ns: u64,
    /// The samples since the last report.
    pub(crate) intervals: Vec<Interval>,
    /// The renewals since the last report.
    pub(crate) renewals: RenewalTimes,
    pub(crate) counts: Counts,
    /// Known only in the last report.
    pub(crate) delays: Delays,
    /// Acquisitions without a result.
    pub(crate) waiting: u64,
    /// Leases that are held.
    pub(crate) held: u64,
    /// Each change since the last report in the endpoints that do not vote, with its time. Workers that faults pause
    /// report none.
    pub(crate) not_voting: Vec<(u64, Vec<Cause>)>,
}

/// The resources used by a worker's process and its programs.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WorkerUsage {
    /// Processor time since the run began.
    pub(crate) cpu_ns: u64,
    /// The most memory used.
    pub(crate) rss_kib: u64,
}

/// A stream of frames.
pub(crate) type Frames = Framed<UnixStream, LengthDelimitedCodec>;

/// Frames over a connected stream.
pub(crate) fn frames(stream: std::os::unix::net::UnixStream) -> io::Result<Frames> {
    stream.set_nonblocking(true)?;
    let codec = LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_codec();
    Ok(Framed::new(UnixStream::from_std(stream)?, codec))
}

/// Encodes a message for a frame.
pub(crate) fn encode(message: &impl Serialize) -> io::Result<Bytes> {
    postcard::to_stdvec(message).map(Bytes::from).map_err(io::Error::other)
}

/// Decodes the message in a frame.
pub(crate) fn decode<T: DeserializeOwned>(frame: &[u8]) -> io::Result<T> {
    postcard::from_bytes(frame).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// The next message. `None` if the other side has closed the connection.
pub(crate) async fn receive<T: DeserializeOwned>(frames: &mut Frames) -> io::Result<Option<T>> {
    frames.next().await.transpose()?.map(|frame| decode(&frame)).transpose()
}

pub(crate) async fn send(frames: &mut Frames, message: &impl Serialize) -> io::Result<()> {
    frames.send(encode(message)?).await
}
