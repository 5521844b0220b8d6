//! Keeps the crate's log lines until Python fetches them.

use std::collections::VecDeque;
use std::fmt::{Debug, Write as _};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, Once};
use std::time::SystemTime;

use leasehold::internal::PerProcess;
use pyo3::prelude::*;
use tracing::field::Field;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::process::lock;

/// The most lines that wait. The oldest give way.
const LINES_MAX: usize = 1_000;

/// Its level in `logging`, its time in seconds since 1970, and its text.
type Line = (u8, f64, String);

static LINES: PerProcess<Mutex<VecDeque<Line>>> = PerProcess::new();
static LEVEL_MIN: AtomicU8 = AtomicU8::new(0);

/// Makes this the subscriber of this module's copy of `tracing`.
pub(crate) fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| drop(tracing::subscriber::set_global_default(Queue)));
}

/// The lines since the last call. Later ones are kept from `level_min` on.
#[pyfunction]
pub(crate) fn take_log(level_min: i64) -> Vec<Line> {
    LEVEL_MIN.store(u8::try_from(level_min.max(0)).unwrap_or(u8::MAX), Ordering::Relaxed);
    lock(LINES.get()).drain(..).collect()
}

fn level(metadata: &Metadata<'_>) -> u8 {
    match *metadata.level() {
        Level::ERROR => 40,
        Level::WARN => 30,
        Level::INFO => 20,
        Level::DEBUG | Level::TRACE => 10,
    }
}

struct Queue;

impl Subscriber for Queue {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.is_event() { Interest::sometimes() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && level(metadata) >= LEVEL_MIN.load(Ordering::Relaxed)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // Writing to a string cannot fail.
            let _ = match field.name() {
                "message" => write!(text, "{value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        let at_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        let mut lines = lock(LINES.get());
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back((level(event.metadata()), at_s, text));
    }

    // No span is enabled.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
