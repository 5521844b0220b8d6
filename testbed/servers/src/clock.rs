//! A separate wall clock for a server, which can be stepped and slowed down. Linux only, and needs a C
//! compiler.
//!
//! A small library, preloaded into the server, replaces the C library's clock functions. It reads the clock's
//! error from a file that this process writes.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const SOURCE: &str = include_str!("clock.c");
/// Four numbers of eight bytes, as in `struct control`.
const FIELDS: usize = 4;
const SEQUENCE_BYTES: u64 = 8;

/// A server's clock.
#[derive(Debug)]
pub(crate) struct OwnClock {
    library: PathBuf,
    control: PathBuf,
}

/// The error of the clock at one moment, and its rate from then on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Control {
    sequence: i64,
    offset_ns: i64,
    since_ns: i64,
    rate_ppm: i64,
}

impl OwnClock {
    /// Builds the library in the server's directory. The clock starts with the correct time.
    pub(crate) fn build(dir: &Path) -> io::Result<Self> {
        let (library, control) = (crate::preload::build(dir, "clock", SOURCE)?, dir.join("clock.control"));
        fs::write(&control, [0; FIELDS * 8])?;
        Ok(Self { library, control })
    }

    /// The environment variables for the server.
    pub(crate) fn env(&self) -> [(&'static str, &Path); 2] {
        [("LD_PRELOAD", &self.library), ("LEASEHOLD_CLOCK", &self.control)]
    }

    /// Steps the clock forwards or backwards.
    pub(crate) fn step(&self, by_ms: i64) -> io::Result<()> {
        self.change(|control| control.offset_ns += by_ms * 1_000_000)
    }

    /// Changes the rate of the clock, in millionths of true time.
    pub(crate) fn set_rate(&self, rate_ppm: i64) -> io::Result<()> {
        self.change(|control| control.rate_ppm = rate_ppm)
    }

    fn change(&self, change: impl FnOnce(&mut Control)) -> io::Result<()> {
        let file = File::options().read(true).write(true).open(&self.control)?;
        let mut bytes = [0; FIELDS * 8];
        file.read_exact_at(&mut bytes, 0)?;
        let mut control = Control::from_bytes(&bytes);
        control.settle(now_ns());
        change(&mut control);
        // An odd number marks a write in progress, and makes the server read again.
        file.write_all_at(&(control.sequence + 1).to_ne_bytes(), 0)?;
        file.write_all_at(&control.to_bytes()[8..], SEQUENCE_BYTES)?;
        file.write_all_at(&(control.sequence + 2).to_ne_bytes(), 0)
    }
}

impl Control {
    fn from_bytes(bytes: &[u8; FIELDS * 8]) -> Self {
        let (fields, _) = bytes.as_chunks::<8>();
        let field = |index: usize| i64::from_ne_bytes(fields[index]);
        Self { sequence: field(0), offset_ns: field(1), since_ns: field(2), rate_ppm: field(3) }
    }

    fn to_bytes(self) -> Vec<u8> {
        [self.sequence, self.offset_ns, self.since_ns, self.rate_ppm]
            .iter()
            .flat_map(|field| field.to_ne_bytes())
            .collect()
    }

    /// Adds the time gained so far to the offset, so that a new rate applies from now on.
    fn settle(&mut self, now_ns: i64) {
        let gained = i128::from(now_ns - self.since_ns) * i128::from(self.rate_ppm) / 1_000_000;
        self.offset_ns = self.offset_ns.saturating_add(i64::try_from(gained).unwrap_or(i64::MAX));
        self.since_ns = now_ns;
    }
}

fn now_ns() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    i64::try_from(now.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_rate_keeps_what_the_old_one_gained() {
        let mut control = Control { offset_ns: 5, since_ns: 1_000_000_000, rate_ppm: 100_000, sequence: 4 };
        control.settle(3_000_000_000);
        assert_eq!(control, Control { offset_ns: 200_000_005, since_ns: 3_000_000_000, ..control });
        assert_eq!(Control::from_bytes(&control.to_bytes().try_into().unwrap()), control);
    }
}
