//! Scenario files: a load and its faults, for real servers and for the simulator.
//!
//! `loadgen/scenarios/README.md` lists every key.
//!
//! - `file`, `text`: parse TOML into a [`Scenario`]. Errors name the file, the line and the key.
//! - `load`, `fault`: the parts of a scenario, and when each fault occurs.
//! - `profile`, `hold`: how rate and holds vary. `trace`: recorded acquisitions instead.

mod fault;
mod file;
mod hold;
mod load;
mod profile;
#[cfg(test)]
mod tests;
mod text;
mod trace;

use std::collections::BTreeSet;
use std::path::Path;

use loadgen_record::text::printable;
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

pub use fault::{ClockChange, FaultKind, PlannedFault, planned};
pub(crate) use fault::{Fault, STAYS_DOWN, cut_off, dropped, targets_left_out};
pub use file::ScenarioError;
pub use hold::Hold;
pub use load::{Arrivals, Load, LogReader};
pub use profile::{Profile, Stretch};
pub use text::{duration, rate, share};
pub(crate) use trace::Rows;
pub use trace::{Choices, Columns, Condition, Selection, Times, Trace};

/// A load, and the faults that occur under it.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    pub name: String,
    /// Its purpose, in a sentence.
    pub about: String,
    /// Whether its faults are there to measure speed, so that a run may pass without showing safety.
    pub speed_only: bool,
    pub load: Load,
    /// The keys of `[load]` that the file sets.
    stated: BTreeSet<String>,
    pub faults: Vec<Fault>,
    /// The acquisitions to replay, after [`Self::read_trace`].
    pub trace: Option<Trace>,
}

impl Scenario {
    /// Whether the file sets this key of `[load]`. A command's own default applies only if it does not.
    pub fn states(&self, key: &str) -> bool {
        self.stated.contains(key)
    }
}

/// The random generator of a seed for one purpose. With separate streams, an additional draw for one purpose
/// does not change the others.
pub fn generator(seed: u64, stream: u64) -> ChaCha8Rng {
    let mut generator = ChaCha8Rng::seed_from_u64(seed);
    generator.set_stream(stream);
    generator
}

/// A scenario that ships with the program.
#[derive(Clone, Copy, Debug)]
pub struct Builtin {
    pub name: &'static str,
    /// The file, including its comments.
    pub text: &'static str,
    /// Whether it asks what most users ask. The others serve the project's own experiments.
    pub is_everyday: bool,
}

macro_rules! builtin {
    ($($is_everyday:literal: $($name:literal),*;)*) => {
        [$($(Builtin {
            name: $name,
            text: include_str!(concat!("../../../scenarios/", $name, ".toml")),
            is_everyday: $is_everyday,
        }),*),*]
    };
}

pub const BUILTIN: [Builtin; 22] = builtin![
    true: "calm", "server-crash", "patch-night", "gc-pause", "hot-key", "peak-load", "hung-endpoint", "partition", "failover";
    false: "restart-amnesia", "az-failure", "full-cache", "slow-endpoint", "far-endpoint", "slower-network",
        "clock-drift", "renewal-storm", "deployment", "maintenance", "chaos", "chaos-replicas", "chaos-cluster";
];

impl Builtin {
    pub fn scenario(&self) -> Result<Scenario, ScenarioError> {
        Scenario::parse(self.name, &format!("{}.toml", self.name), self.text)
    }
}

/// Finds a scenario by name, or reads a file.
pub fn find(name: &str) -> Result<Scenario, ScenarioError> {
    if let Some(builtin) = BUILTIN.iter().find(|builtin| builtin.name == name) {
        return builtin.scenario();
    }
    let path = Path::new(name);
    if path.exists() || name.contains(['/', '.']) {
        let scenario = Scenario::read(path)?;
        // A failed `loadgen scenarios NAME > FILE` leaves such a file.
        if scenario.stated.is_empty() && scenario.faults.is_empty() {
            log!(
                "warning: the scenario {} has no load and no faults, so this runs the default load without faults; \
                 `loadgen scenarios` lists files to start from",
                printable(name)
            );
        }
        return Ok(scenario);
    }
    Err(ScenarioError::unknown(name))
}

impl ScenarioError {
    pub fn unknown(name: &str) -> Self {
        let known = BUILTIN.map(|builtin| builtin.name).join(", ");
        Self::Unknown { name: name.to_owned(), known }
    }
}
