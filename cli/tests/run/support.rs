//! Starts servers, and shells that use them.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use leasehold_test_servers::{RedisServers, isolated};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpgid};

/// Three voting servers, and a folder for the commands' output.
pub(crate) struct Scene {
    pub(crate) servers: RedisServers,
    pub(crate) dir: Folder,
    /// A program through which [`start`](Self::start) runs `leasehold`, or nothing.
    pub(crate) launcher: &'static str,
}

/// The folder in which a scene's processes run. Dropping it ends those that are left: the watchdogs of a killed `leasehold` stay
/// until its lease would end, and keep the test's output open.
pub(crate) struct Folder(tempfile::TempDir);

impl Folder {
    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let own = self.path().canonicalize().ok();
        for process in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            if let Some(id) = process.file_name().to_str().and_then(|id| id.parse().ok())
                && std::fs::read_link(process.path().join("cwd")).is_ok_and(|cwd| Some(cwd) == own)
            {
                // It may have ended meanwhile.
                let _ = kill(Pid::from_raw(id), Signal::SIGKILL);
            }
        }
    }
}

impl Scene {
    pub(crate) fn new() -> Self {
        Self::with_max_ttl(30)
    }

    /// Like `new`, with the longest TTL that the set allows.
    pub(crate) fn with_max_ttl(seconds: u64) -> Self {
        let (servers, dir) = (RedisServers::start().unwrap(), Folder(tempfile::tempdir().unwrap()));
        let scene = Self { servers, dir, launcher: "" };
        let declare = format!("leasehold members new --max-ttl {seconds}");
        let (status, said) = scene.run(&declare);
        assert_eq!(status, 0, "{said}");
        scene
    }

    /// A shell in the folder, with `leasehold` on its path.
    pub(crate) fn shell(&self, script: &str) -> Command {
        let bin = Path::new(env!("CARGO_BIN_EXE_leasehold")).parent().unwrap();
        let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
        let mut shell = isolated("env");
        if cfg!(target_os = "linux") {
            // If the tests run in the background, some signals are ignored, and child processes inherit this.
            shell.arg("--default-signal");
        }
        shell.args(["bash", "-euc", script]).current_dir(self.dir.path()).stdin(Stdio::null());
        shell.env("PATH", path).env("LEASEHOLD_ENDPOINTS", self.servers.urls().join(","));
        shell
    }

    /// Runs a script to completion. Returns its exit status and its output.
    pub(crate) fn run(&self, script: &str) -> (i32, String) {
        let output = self.shell(script).output().unwrap();
        let text =
            String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
        (output.status.code().unwrap(), text)
    }

    /// Starts `leasehold` directly, so that its process id is known. Waits for the first line of its command.
    pub(crate) fn start(&self, arguments: &[&str]) -> Running {
        let mut command = self.shell(&format!("exec {} leasehold \"$@\"", self.launcher));
        let mut process = command.arg("bash").args(arguments).stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(process.stdout.take().unwrap());
        let mut line = String::new();
        output.read_line(&mut line).unwrap();
        assert!(!line.is_empty(), "the command printed nothing");
        Running { process, line: line.trim_end().to_owned(), output }
    }

    pub(crate) fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }
}

/// A `leasehold` process whose command is running.
pub(crate) struct Running {
    process: Child,
    /// The first line printed by the command.
    pub(crate) line: String,
    pub(crate) output: BufReader<ChildStdout>,
}

impl Running {
    /// Sends a signal only to `leasehold`.
    pub(crate) fn signal(&self, signal: &str) {
        send(signal, Pid::from_raw(self.process.id().cast_signed()));
    }

    /// Sends a signal to one of the two watchdogs. The first one leads the command's process group.
    pub(crate) fn signal_watchdog(&self, index: usize, signal: &str) {
        let read = |path: PathBuf| std::fs::read_to_string(path).unwrap_or_default();
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.process.id())).unwrap();
        let children: String = threads.map(|thread| read(thread.unwrap().path().join("children"))).collect();
        let is_watchdog = |id: &&str| read(format!("/proc/{id}/comm").into()) == "lh-watchdog\n";
        let watchdogs = children.split_whitespace().filter(is_watchdog);
        let mut watchdogs: Vec<Pid> = watchdogs.map(|id| Pid::from_raw(id.parse().unwrap())).collect();
        assert_eq!(watchdogs.len(), 2, "among {children}");
        watchdogs.sort_by_key(|&id| getpgid(Some(id)) != Ok(id));
        send(signal, watchdogs[index]);
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.process.wait().unwrap()
    }
}

fn send(signal: &str, to: Pid) {
    kill(to, format!("SIG{signal}").parse::<Signal>().unwrap()).unwrap();
}

impl Drop for Running {
    fn drop(&mut self) {
        // If the test succeeded, the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
