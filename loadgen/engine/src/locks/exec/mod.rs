//! `--lock exec:PROGRAM`: any lock, in any language. Each node is a process of an *adapter*, which exchanges JSON lines
//! with its worker.
//!
//! - `protocol`: the lines. `process`: the pipes. `program`: the handshake, and the requests under way.
//! - `adapter`: the other side, for the built-in locks.
//!
//! # Limits
//!
//! The run ends if a program exits, or prints other text, an unknown field, a time out of order or a line over 16 KiB.
//! loadgen shows the end of its standard error, without the servers' passwords. The status is 1 during the handshake,
//! and later 4.
//!
//! A program has 30 s to answer `hello`. While it owes an answer, it may be silent for the sum of the wait, the hold, the
//! longest fault, and 10 s. Its processor time, and that of its children, counts as the clients'.

mod adapter;
mod process;
mod program;
mod protocol;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use futures::FutureExt;

use super::{Driver, Needs, Setup, builtin, leasehold, preflight};
use crate::servers::{Backend, ConnectError};
pub use adapter::adapt;
use program::Program;

/// How `--help` lists these locks.
pub(super) const CHOICE: (&str, &str) = (
    "[LABEL=]exec:PROGRAM",
    "any lock, through a program in any language (loadgen/adapters/README.md). exec+postgres: and exec+etcd: give it \
     these servers instead of Redis",
);
const SCHEMES: [(&str, Backend); 3] =
    [("exec", Backend::Redis), ("exec+postgres", Backend::Postgres), ("exec+etcd", Backend::Etcd)];
const LABEL_CHARS_MAX: usize = 40;

/// The parts of `[LABEL=]exec:PROGRAM`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExecOption<'a> {
    label: Option<&'a str>,
    backend: Backend,
    /// The program with its arguments.
    pub(crate) command: &'a str,
}

impl<'a> ExecOption<'a> {
    /// `None` if the text names no program.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (head, command) = text.split_once(':')?;
        let (label, scheme) =
            head.rsplit_once('=').map_or((None, head), |(label, scheme)| (Some(label), scheme));
        let (_, backend) = SCHEMES.into_iter().find(|(name, _)| *name == scheme)?;
        Some(Self { label, backend, command })
    }

    /// The program and its arguments, split as a shell would, unless all of it is the name of a file.
    fn words(self) -> Result<Vec<String>, String> {
        if Path::new(self.command).is_file() {
            // A file in this folder is meant, not one in `$PATH`.
            return Ok(vec![Path::new(".").join(self.command).display().to_string()]);
        }
        let words = shlex::split(self.command).ok_or("a quote in the program's arguments has no end")?;
        if words.is_empty() {
            Err("name a program, such as 'mine=exec:python3 mine.py'".to_owned())
        } else {
            Ok(words)
        }
    }

    /// The user's label, or else the name of the first file among the words.
    fn label(self) -> Result<String, String> {
        let is_allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-');
        let words = self.words()?;
        let file = words[1..].iter().find(|word| Path::new(word).is_file()).unwrap_or_else(|| &words[0]);
        let stem = Path::new(file).file_stem().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        let label = self.label.map_or_else(|| stem.replace(|c| !is_allowed(c), "-"), str::to_owned);
        if !(1..=LABEL_CHARS_MAX).contains(&label.len()) || !label.chars().all(is_allowed) {
            return Err(format!(
                "a label has 1 to {LABEL_CHARS_MAX} of a-z, 0-9 and -, as in mine=exec:PROGRAM"
            ));
        }
        if builtin(&label).is_some() || label.starts_with("mutated-") {
            return Err(format!("{label} is a built-in lock; choose another label, as in mine=exec:PROGRAM"));
        }
        Ok(label)
    }

    /// The lock that the option names. A command line names a few, so their texts are never freed.
    pub(super) fn driver(self) -> Result<Driver, String> {
        let label: &str = self.label()?.leak();
        let scheme = SCHEMES.into_iter().find(|(_, of)| *of == self.backend).map_or("exec", |(name, _)| name);
        Ok(Driver {
            id: label,
            title: label,
            about: CHOICE.1,
            program: Some(format!("{label}={scheme}:{}", self.command).leak()),
            backend: self.backend,
            needs: if self.backend == Backend::Postgres { Needs::First } else { Needs::Majority },
            runs_in_memory: false,
            takes_pairs: false,
            polls: false,
            needs_runtime: true,
            attempts_max: None,
            prepare: |setup| prepare(setup).boxed(),
            connect: |setup| {
                async { Ok(Arc::new(Program::start(command(setup.lock)?, setup).await?) as _) }.boxed()
            },
        })
    }
}

async fn prepare(setup: &Setup) -> Result<(), ConnectError> {
    if setup.lock.backend != Backend::Redis {
        return Ok(());
    }
    if setup.own_servers {
        // The program may use leasehold, which would wait for a quarantine. Others do not care if this fails.
        drop(leasehold::votes::prepare(setup).await);
    }
    preflight::redis(setup).await
}

fn command(lock: Driver) -> Result<Command, ConnectError> {
    let option = lock.program.and_then(ExecOption::parse).ok_or_else(|| ConnectError::of("no program"))?;
    let words = option.words().map_err(ConnectError)?;
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn label(text: &str) -> Result<&str, String> {
        text.parse::<Driver>().map(|lock| lock.id)
    }

    #[test]
    fn the_label_is_the_users_or_the_name_of_the_file() {
        assert_eq!(label("mine-2=exec:python3 a.py --url=a:b"), Ok("mine-2"));
        assert_eq!(label("exec:/opt/My_Lock.py --fast"), Ok("my-lock"));
        assert_eq!(label("exec:python3 -u Cargo.toml"), Ok("cargo"));
        assert_eq!("exec+etcd:a".parse::<Driver>().unwrap().backend, Backend::Etcd);
    }

    #[test]
    fn a_label_is_fit_for_folders_and_metrics_and_names_no_other_lock() {
        for wrong in ["Mine=exec:a", "../a=exec:a", "=exec:a", "a\"=exec:a"] {
            assert!(label(wrong).unwrap_err().contains("a-z, 0-9 and -"), "{wrong}");
        }
        for taken in ["quorum=exec:a", "leasehold=exec:a", "exec:./redlock.js"] {
            assert!(label(taken).unwrap_err().contains("choose another label"), "{taken}");
        }
        assert!(label("exec:").is_err() && label("exec:a 'b").is_err());
    }
}
