//! A log that fails, because the client must keep working even then.

use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use crate::scenario::LogReader;

/// Installs the log of this process.
pub(crate) fn install(reader: LogReader) {
    if reader != LogReader::None {
        // A worker has no other subscriber.
        drop(tracing::subscriber::set_global_default(BrokenLog(reader)));
    }
}

struct BrokenLog(LogReader);

impl Subscriber for BrokenLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("leasehold") && *metadata.level() <= tracing::Level::INFO
    }

    fn event(&self, _: &Event<'_>) {
        match self.0 {
            LogReader::None => {}
            LogReader::Blocked => loop {
                std::thread::park();
            },
            LogReader::Panics => panic!("the log is broken"),
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
