//! The function library that endpoints run; `head.lua` has its layout.

use crate::wire::Function;

/// The whole text. It has no settings, so all clients of a server share it.
pub const LIBRARY: &str = concat!(
    include_str!("head.lua"),
    include_str!("peers.lua"),
    include_str!("notes.lua"),
    include_str!("record.lua"),
    include_str!("copies.lua"),
    include_str!("counters.lua"),
    include_str!("inspection.lua"),
    include_str!("migration.lua"),
    include_str!("settle.lua"),
    include_str!("locks.lua"),
    include_str!("queue.lua"),
    include_str!("acquire_release.lua"),
    include_str!("schedule.lua"),
    include_str!("batch.lua"),
    include_str!("fast_path.lua"),
    include_str!("single.lua"),
    include_str!("fast_batch.lua"),
    include_str!("write.lua"),
    include_str!("roster.lua"),
    include_str!("join.lua"),
    include_str!("show.lua"),
    include_str!("upgrade.lua"),
    include_str!("register.lua"),
);

/// The version of the text: a client replaces an older one, and leaves a newer one alone.
///
/// Clients of one version and the next share a set, so a new version only adds (`head.lua`). Where a client may not replace an older one, it
/// does without what is new.
pub const LIBRARY_VERSION: u32 = 13;

/// A function library, as a client loads it. Tests of upgrades have others than the current one.
#[derive(Clone, Copy, Debug)]
pub struct Library {
    /// The whole text.
    pub text: &'static str,
    /// Its version.
    pub version: u32,
}

impl Library {
    /// The one of this crate.
    pub const CURRENT: Self = Self { text: LIBRARY, version: LIBRARY_VERSION };
}

impl Function {
    /// Its name in the library.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Run => "lh_run",
            Self::RunOutOfMemory => "lh_run_oom",
            Self::Batch => "lh_batch",
            Self::Acquire => "lh_acquire",
            Self::Release => "lh_release",
        }
    }
}
