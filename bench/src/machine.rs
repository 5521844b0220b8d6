//! Describes the machine of a measurement, without which its figures mean nothing.

use std::fmt;

use leasehold_test_servers::ServerProgram;
use procfs_core::{CpuInfo, FromRead as _, LoadAverage};
use serde::Serialize;

/// A machine and its software.
#[derive(Clone, Debug, Serialize)]
pub struct Machine {
    /// The processor's name, if known.
    pub cpu: String,
    /// The number of threads that can run at the same time.
    pub cores: usize,
    /// The operating system, its release, and the architecture.
    pub kernel: String,
    /// The server program.
    pub server: String,
    /// The load averages before the measurement, if known. Other programs may have been running.
    pub load_before: String,
}

impl Machine {
    /// Describes this machine.
    #[must_use]
    pub fn look(server: &ServerProgram) -> Self {
        let uname = rustix::system::uname();
        let [system, release, architecture] =
            [uname.sysname(), uname.release(), uname.machine()].map(|text| text.to_string_lossy());
        Self {
            cpu: cpu().unwrap_or_else(|| "unknown".to_owned()),
            cores: std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get),
            kernel: format!("{system} {release} {architecture}"),
            server: server.to_string(),
            load_before: load().unwrap_or_else(|| "unknown".to_owned()),
        }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cpu, cores, kernel, server, load_before } = self;
        write!(f, "{cpu}, {cores} cores; {kernel}; {server}; load before: {load_before}")
    }
}

fn cpu() -> Option<String> {
    CpuInfo::from_file("/proc/cpuinfo").ok()?.model_name(0).map(str::to_owned)
}

fn load() -> Option<String> {
    let LoadAverage { one, five, fifteen, .. } = LoadAverage::from_file("/proc/loadavg").ok()?;
    Some(format!("{one:.2} {five:.2} {fifteen:.2}"))
}
