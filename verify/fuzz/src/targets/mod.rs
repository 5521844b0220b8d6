//! The targets.
//!
//! - `urls`, `passwords`, `settings`: input from users of the library.
//! - `streams`, `replies`, `records`, `engine`: replies from endpoints, and their data.
//! - `adapter`, `histograms`, `logs`: what loadgen reads from programs, from other tools' files, and to replay it.

mod adapter;
mod engine;
mod histograms;
mod logs;
mod passwords;
mod records;
mod replies;
mod settings;
mod streams;
mod urls;

/// Code that reads input, and the properties that it must have.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name, which its folders in `corpus/` and `crashes/` have too.
    pub name: &'static str,
    /// Reads these bytes. Panics if a property does not hold.
    pub run: fn(&[u8]),
}

impl Target {
    const fn new(name: &'static str, run: fn(&[u8])) -> Self {
        Self { name, run }
    }

    /// The target with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        TARGETS.into_iter().find(|target| target.name == name)
    }
}

/// All targets.
pub const TARGETS: [Target; 11] = [
    Target::new("urls", |bytes| urls::run(&text(bytes))),
    Target::new("passwords", |bytes| passwords::run(&text(bytes))),
    Target::new("settings", |bytes| settings::run(&text(bytes))),
    Target::new("streams", streams::run),
    Target::new("replies", |bytes| replies::run(&text(bytes))),
    Target::new("server-errors", |bytes| replies::errors(&text(bytes))),
    Target::new("records", |bytes| records::run(&text(bytes))),
    Target::new("engine", engine::run),
    Target::new("adapter", adapter::run),
    Target::new("histograms", |bytes| histograms::run(&text(bytes))),
    Target::new("logs", logs::run),
];

/// The bytes as text, with invalid UTF-8 replaced.
fn text(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}
