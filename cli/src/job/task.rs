//! The command to run: the arguments that `run` and `elect` share.

use std::ffi::OsString;
use std::path::Path;

use clap::Args;
use leasehold::{LeaseName, NameError};

/// A command with its arguments, or a shell script.
#[derive(Debug, Args)]
pub(crate) struct Task {
    /// The command and its arguments
    ///
    /// All of its processes get each signal that `leasehold` gets, and twice if a wrapper script also forwards it. They
    /// get SIGTERM when a fifth of the TTL is left without a renewal, and SIGKILL when a twentieth is left. They get
    /// only SIGKILL if the lease ends without warning, and perhaps if both `leasehold` and a watchdog are killed. Use a
    /// longer TTL on a busy machine, or the lease may end before processes in other process groups are found.
    ///
    /// Ctrl-Z suspends `leasehold` too, which then stops renewing. The command is killed unless you resume it before
    /// the lease ends.
    ///
    /// Give the program `timeout` its option --foreground if the command reads the terminal, and on systems other than
    /// Linux. Status 124 can come from either program, but only `leasehold` also prints a reason.
    ///
    /// LVM warns about the pipe by which `leasehold` tracks processes. `LVM_SUPPRESS_FD_WARNINGS=1` silences that.
    #[arg(required_unless_present = "script", trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// Run this text in a shell instead of COMMAND, like -c 'make report && make mail'
    #[arg(short = 'c', long = "command", value_name = "TEXT", conflicts_with = "command")]
    script: Option<OsString>,
}

/// Why `run` and `elect` refuse a name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadName {
    #[error(transparent)]
    Length(#[from] NameError),
    #[error(
        "lease name {0:?} has white space: is it the command, or is a quote misplaced? Write it without, or use a-z, 0-9 and -"
    )]
    WhiteSpace(String),
    #[error(
        "no name stands before `--`, so the lease would be called {0:?}: is a variable empty? Put the name first"
    )]
    AfterDashes(String),
}

impl Task {
    /// The program and its arguments.
    pub(super) fn words(&self) -> Vec<OsString> {
        match &self.script {
            Some(script) => vec!["sh".into(), "-c".into(), script.clone()],
            None => self.command.clone(),
        }
    }

    /// Checks the lease's name for slips of the shell, which would run the command under another lease than the one
    /// that is meant.
    pub(crate) fn check_name(&self, name: &str) -> Result<(), BadName> {
        LeaseName::from_text(name)?;
        if name.contains(char::is_whitespace) {
            return Err(BadName::WhiteSpace(name.to_owned()));
        }
        // As in `run $LOCK -- nice backup` with an empty variable.
        let after = std::env::args_os().skip_while(|word| word != "--").skip(1);
        if after.count() == 1 + self.command.len() {
            Err(BadName::AfterDashes(name.to_owned()))
        } else {
            Ok(())
        }
    }

    /// The program's name for `leasehold status`. Without the arguments, because they may be secret.
    pub(crate) fn application(&self) -> String {
        let words = self.words();
        let program = words.first().map(Path::new).and_then(Path::file_name).unwrap_or_default();
        program.to_string_lossy().into_owned()
    }
}
