//! Passes the log lines of the clients' thread to the user's `tracing` subscriber on a separate thread,
//! because a subscriber may panic, or block on a pipe that nobody reads.
//!
//! Two kinds of output cannot be moved, and are written on the clients' thread: spans, and the lines of a
//! process that has a logger of the crate `log` but no subscriber. If such a logger blocks,
//! [`watchdog`](crate::runtime::watchdog) still notifies holders in time.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::{mpsc, oneshot};
use tracing::dispatcher::{self, Dispatch};
use tracing::field::{Field, Value, Visit};
use tracing::level_filters::LevelFilter;
use tracing::metadata::Kind;
use tracing::subscriber::{Interest, NoSubscriber};
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::system::fork::{PerProcess, between_forks, spawn};

/// The most lines that wait for a slow subscriber. Further ones are dropped.
const LINES_LEN_MAX: usize = 16_384;
/// The most fields in a line, as in the macros of `tracing`.
const FIELDS_LEN_MAX: usize = 32;

static WRITER: PerProcess<Writer> = PerProcess::new();
/// The subscriber of the clients' thread. A fork keeps its parent's: making another one would wait for a lock of
/// `tracing`, which any thread of the parent may have held for reading.
static DIVERTED: OnceLock<Dispatch> = OnceLock::new();

/// The way to the writing thread.
#[derive(Default)]
struct Writer {
    /// Set once the thread exists.
    messages: OnceLock<mpsc::Sender<Message>>,
    /// The number of dropped lines that have not been reported yet.
    left_out: AtomicU64,
}

enum Message {
    Line(Line),
    /// Reply when all earlier lines have been written.
    Flush(oneshot::Sender<()>),
}

/// A log line with its recorded fields.
struct Line {
    metadata: &'static Metadata<'static>,
    fields: Vec<(Field, Box<dyn Value + Send>)>,
    /// The target of a line from the crate `log`, which its metadata does not contain.
    target: Option<String>,
}

/// Redirects the log lines of the calling thread, from the first call that finds a subscriber. Before that, a
/// call costs very little, and afterwards almost nothing.
pub(crate) fn diversion() -> impl Fn() + Send + Sync + 'static {
    let is_done = AtomicBool::new(false);
    move || {
        if is_done.load(Ordering::Relaxed) {
            return;
        }
        let subscriber = dispatcher::get_default(Dispatch::clone);
        // Without a subscriber, do not set one: `tracing` would stop passing lines to a logger of the crate
        // `log`.
        if subscriber.is::<NoSubscriber>() {
            return;
        }
        is_done.store(true, Ordering::Relaxed);
        let writer = WRITER.get();
        let (sender, messages) = mpsc::channel(LINES_LEN_MAX);
        if spawn("leasehold-log", || write(messages, &writer.left_out)).is_ok() {
            writer.messages.get_or_init(|| sender);
            let diverted = between_forks(|| DIVERTED.get_or_init(|| Dispatch::new(Diverted { subscriber })));
            // Keep it for the thread's lifetime.
            std::mem::forget(dispatcher::set_default(diverted));
        }
    }
}

/// Waits until all lines so far have been written.
pub(crate) async fn flush() {
    let Some(writer) = WRITER.get().messages.get() else { return };
    let (sender, flushed) = oneshot::channel();
    if writer.send(Message::Flush(sender)).await.is_ok() {
        // The writing thread lives as long as the process.
        flushed.await.unwrap_or_default();
    }
}

/// The subscriber of the clients' thread.
struct Diverted {
    /// The user's subscriber.
    subscriber: Dispatch,
}

impl Subscriber for Diverted {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Return the answer of the user's subscriber, so that nothing changes for other threads.
        self.subscriber.register_callsite(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        // The highest hint of all subscribers counts, so this leaves the decision to the user's subscriber.
        Some(LevelFilter::OFF)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Ask the user's filter about frequent lines, so that unwanted ones cost nothing. Pass on all others
        // without asking.
        (metadata.is_event() && *metadata.level() <= Level::INFO)
            || catch_unwind(AssertUnwindSafe(|| self.subscriber.enabled(metadata))).unwrap_or(false)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line { metadata: event.metadata(), fields: Vec::new(), target: None };
        event.record(&mut line);
        let writer = WRITER.get();
        if writer.messages.get().is_none_or(|messages| messages.try_send(Message::Line(line)).is_err()) {
            writer.left_out.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn new_span(&self, attributes: &span::Attributes<'_>) -> span::Id {
        self.subscriber.new_span(attributes)
    }

    fn record(&self, span: &span::Id, values: &span::Record<'_>) {
        self.subscriber.record(span, values);
    }

    fn record_follows_from(&self, span: &span::Id, follows: &span::Id) {
        self.subscriber.record_follows_from(span, follows);
    }

    fn enter(&self, span: &span::Id) {
        self.subscriber.enter(span);
    }

    fn exit(&self, span: &span::Id) {
        self.subscriber.exit(span);
    }

    fn clone_span(&self, span: &span::Id) -> span::Id {
        self.subscriber.clone_span(span)
    }

    fn try_close(&self, span: span::Id) -> bool {
        self.subscriber.try_close(span)
    }
}

/// The writing thread.
fn write(mut messages: mpsc::Receiver<Message>, left_out: &AtomicU64) {
    while let Some(message) = messages.blocking_recv() {
        // A subscriber that panics loses this line, and gets the next one.
        let write = AssertUnwindSafe(|| {
            match message {
                Message::Line(line) => line.write(),
                // The caller may have stopped waiting.
                Message::Flush(flushed) => flushed.send(()).unwrap_or_default(),
            }
            let lines = left_out.swap(0, Ordering::Relaxed);
            if lines > 0 {
                tracing::warn!(lines, "the log is written too slowly: dropping lines");
            }
        });
        drop(between_forks(|| catch_unwind(write)));
    }
}

impl Line {
    fn write(&self) {
        let Some((first, _)) = self.fields.first() else { return };
        let mut values: [(&Field, Option<&dyn Value>); FIELDS_LEN_MAX] = [(first, None); FIELDS_LEN_MAX];
        for (value, (field, text)) in values.iter_mut().zip(&self.fields) {
            *value = (field, Some(&**text));
        }
        let values = self.metadata.fields().value_set(&values);
        let event = Event::new(self.metadata, &values);
        dispatcher::get_default(|subscriber| {
            let is_enabled = match &self.target {
                None => subscriber.enabled(self.metadata),
                Some(target) => subscriber.enabled(&self.metadata_of(target)),
            };
            if is_enabled {
                subscriber.event(&event);
            }
        });
    }

    /// The metadata for filtering a line from the crate `log`.
    fn metadata_of<'a>(&self, target: &'a str) -> Metadata<'a> {
        let name = self.metadata.name();
        let level = *self.metadata.level();
        let fields = tracing::field::FieldSet::new(&["message"], self.metadata.callsite());
        Metadata::new(name, target, level, None, None, Some(target), fields, Kind::EVENT)
    }

    fn push(&mut self, field: &Field, value: impl Value + Send + 'static) {
        self.fields.push((field.clone(), Box::new(value)));
    }
}

impl Visit for Line {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.push(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.push(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.push(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.push(field, value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "log.target" {
            self.target = Some(value.to_owned());
        }
        self.push(field, value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.push(field, tracing::field::display(format!("{value:?}")));
    }
}
