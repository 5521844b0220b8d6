//! Runs the command, and checks what it prints: `shell.ok("members new").has("at once")`.
#![allow(dead_code, reason = "each test program uses a part")]

use std::process::Command;

use leasehold_test_servers::isolated;

/// An operator's shell, whose only setting is a list of endpoints.
pub(crate) struct Shell(String);

impl Shell {
    /// Takes the URLs as one text with commas.
    pub(crate) fn new(endpoints: impl Into<String>) -> Self {
        Self(endpoints.into())
    }

    /// `leasehold` with these words, which white space separates.
    pub(crate) fn command(&self, words: &str) -> Command {
        let mut command = isolated(env!("CARGO_BIN_EXE_leasehold"));
        command.args(words.split_whitespace()).env("LEASEHOLD_ENDPOINTS", &self.0);
        command
    }

    /// The output of a command that must succeed.
    #[track_caller]
    pub(crate) fn ok(&self, words: &str) -> String {
        self.exits(0, words)
    }

    /// The output of a command that must exit with 1.
    #[track_caller]
    pub(crate) fn fails(&self, words: &str) -> String {
        self.exits(1, words)
    }

    /// Standard output and standard error of a command that must exit with this status.
    #[track_caller]
    pub(crate) fn exits(&self, status: i32, words: &str) -> String {
        let output = self.command(words).output().unwrap();
        let told = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(status), "{words}: {told}");
        told
    }
}

/// Checks of a command's output. Each shows the whole output if it fails, and returns it for the next check.
pub(crate) trait Told: AsRef<str> + Sized {
    #[track_caller]
    fn has(self, part: &str) -> Self {
        assert!(self.as_ref().contains(part), "{part:?} is missing in:\n{}", self.as_ref());
        self
    }

    #[track_caller]
    fn lacks(self, part: &str) -> Self {
        assert!(!self.as_ref().contains(part), "{part:?} is in:\n{}", self.as_ref());
        self
    }
}

impl<T: AsRef<str>> Told for T {}
