//! The build and the machine, as `run.json` describes them.

use std::thread;

use loadgen_record::{Environment, ServerInfo};

/// The program's build, and this machine.
pub(crate) fn this_machine(server: Option<ServerInfo>) -> Environment {
    let uname = rustix::system::uname();
    Environment {
        commit: option_env!("LOADGEN_COMMIT").map(str::to_owned),
        dirty: option_env!("LOADGEN_DIRTY").map(|dirty| dirty == "true"),
        compiler: env!("LOADGEN_COMPILER").to_owned(),
        profile: if cfg!(debug_assertions) { "debug" } else { env!("LOADGEN_OPTIMISED") }.to_owned(),
        cpu: cpu_model(),
        cores: thread::available_parallelism()
            .map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(u32::MAX)),
        kernel: format!("{} {}", uname.sysname().to_string_lossy(), uname.release().to_string_lossy()),
        real_time: None,
        server,
    }
}

#[cfg(target_os = "linux")]
fn cpu_model() -> Option<String> {
    use procfs_core::{CpuInfo, FromRead as _};
    CpuInfo::from_file("/proc/cpuinfo").ok()?.model_name(0).map(str::to_owned)
}

#[cfg(not(target_os = "linux"))]
fn cpu_model() -> Option<String> {
    let output =
        std::process::Command::new("sysctl").args(["-n", "machdep.cpu.brand_string"]).output().ok()?;
    let model = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (!model.is_empty()).then_some(model)
}

#[cfg(test)]
mod tests {
    use super::this_machine;

    #[test]
    fn this_machine_is_described_without_its_paths() {
        let environment = this_machine(None);
        assert!(environment.cores >= 1);
        assert!(environment.compiler.starts_with("rustc "), "{}", environment.compiler);
        assert_eq!(environment.profile, if cfg!(debug_assertions) { "debug" } else { "release" });
        let kernel: Vec<_> = environment.kernel.split(' ').collect();
        assert!(kernel.len() >= 2 && kernel.iter().all(|part| !part.is_empty()), "{kernel:?}");
        if let Some(commit) = &environment.commit {
            assert!(commit.len() >= 40 && commit.chars().all(|c| c.is_ascii_hexdigit()), "{commit}");
            assert!(environment.dirty.is_some());
        }
        let json = serde_json::to_string(&environment).unwrap();
        assert!(!json.contains("\"/") && !json.contains(env!("CARGO_MANIFEST_DIR")), "{json}");
    }
}
