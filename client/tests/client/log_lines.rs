//! Collects log lines by server.

use std::sync::{Mutex, Once};

use leasehold_test_servers::Server;

struct Log(Mutex<Vec<String>>);

static LOG: Log = Log(Mutex::new(Vec::new()));

impl log::Log for Log {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.target().starts_with("leasehold") && metadata.level() <= log::Level::Info
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            self.0.lock().unwrap().push(format!("{} {}", record.level(), record.args()));
        }
    }

    fn flush(&self) {}
}

/// The lines from some moment on. An earlier test of this process may have used the same port.
#[derive(Clone, Copy)]
pub(crate) struct Lines {
    first: usize,
}

/// Starts to keep log lines. All tests in this process share one log.
pub(crate) fn record() -> Lines {
    static START: Once = Once::new();
    START.call_once(|| {
        log::set_logger(&LOG).unwrap();
        log::set_max_level(log::LevelFilter::Info);
    });
    Lines { first: LOG.0.lock().unwrap().len() }
}

impl Lines {
    /// The lines that mention this server.
    pub(crate) fn about(self, server: &Server) -> Vec<String> {
        self.about_port(server.port())
    }

    /// The lines that mention this port.
    pub(crate) fn about_port(self, port: u16) -> Vec<String> {
        self.with(&format!(":{port}"))
    }

    /// The lines that contain this text.
    pub(crate) fn with(self, text: &str) -> Vec<String> {
        LOG.0.lock().unwrap()[self.first..].iter().filter(|line| line.contains(text)).cloned().collect()
    }
}
