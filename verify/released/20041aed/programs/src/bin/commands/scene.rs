//! Runs scripts as users wrote them. `$PATH` finds the commands.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

/// A folder with released data, and three servers that vote.
pub(crate) struct Scene(PathBuf);

impl Scene {
    pub(crate) fn start() -> Self {
        let dir = std::env::temp_dir().join(format!("released-{}", std::process::id()));
        std::fs::create_dir(&dir).unwrap();
        let scene = Self(dir);
        scene.run("cp -r $RELEASED/e3ac7e3/data/shard-? $RELEASED/20041aed/data/{run,sqlite.db} .", 0);
        scene.run("loadgen servers up >urls; test \"$(loadgen servers status)\" = \"$(cat urls)\"", 0);
        scene
    }

    pub(crate) fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("bash");
        shell.args(["-uc", &format!("[ ! -e urls ] || export LEASEHOLD_ENDPOINTS=$(cat urls); {script}")]);
        // `loadgen servers` keeps its state there.
        shell.current_dir(&self.0).env("XDG_RUNTIME_DIR", &self.0).stdin(Stdio::null());
        shell.env("RELEASED", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        shell.env("DATABASE_URL", "sqlite:sqlite.db").env("THIS", std::env::current_exe().unwrap());
        shell
    }

    /// Runs a script that must end with this status, and gives what it printed.
    pub(crate) fn run(&self, script: &str, status: i32) -> String {
        let output = self.shell(script).output().unwrap();
        let [out, err] =
            [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
        assert_eq!(output.status.code(), Some(status), "`{script}`:\n{out}{err}");
        out
    }

    /// Runs each script, which must end with its status.
    pub(crate) fn run_all(&self, scripts: &[(&str, i32)]) {
        scripts.iter().for_each(|&(script, status)| drop(self.run(script, status)));
    }

    pub(crate) fn json(&self, script: &str) -> Value {
        serde_json::from_str(&self.run(script, 0)).unwrap()
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.shell("loadgen servers down").output().unwrap();
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}
