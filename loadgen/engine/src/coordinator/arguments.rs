//! The command line, as a run's results may show it.

use crate::locks::{Driver, ExecOption};
use crate::servers::{without_password, without_passwords};

/// This program's arguments, without passwords, the command lines of programs, and the values of `--where` and
/// `--pattern`.
pub(crate) fn shown_arguments() -> impl Iterator<Item = String> {
    without_cells(std::env::args()).map(|argument| shown(&argument))
}

/// The value in a condition is a cell of the user's log, and may be a name. A pattern may spell one out too.
fn without_cells(arguments: impl Iterator<Item = String>) -> impl Iterator<Item = String> {
    arguments.scan(String::new(), |previous, argument| {
        let previous = std::mem::replace(previous, argument.clone());
        let value_of = |option: &str| {
            let joined = argument.strip_prefix(option).and_then(|rest| rest.strip_prefix('='));
            (previous == option).then_some(argument.as_str()).or(joined)
        };
        let cell = value_of("--where").and_then(|condition| condition.split_once('=')).map(|(_, cell)| cell);
        let private = value_of("--pattern").or(cell).filter(|value| !value.is_empty());
        let kept = private.and_then(|value| argument.strip_suffix(value));
        Some(kept.map_or_else(|| argument.clone(), |kept| format!("{kept}…")))
    })
}

fn shown(argument: &str) -> String {
    match argument.split_once('=') {
        // A URL may also contain `=`.
        Some((option, value)) if option.starts_with("--") => format!("{option}={}", shown(value)),
        _ if argument.split(',').any(|lock| ExecOption::parse(lock).is_some()) => without_programs(argument),
        _ if argument.contains("://") => without_passwords(argument),
        _ => argument.to_owned(),
    }
}

/// A list of locks in which each program is `…`. Its path and arguments may be private.
fn without_programs(locks: &str) -> String {
    let shown = locks.split(',').filter_map(|lock| match ExecOption::parse(lock) {
        Some(option) => Some(format!("{}…", lock.strip_suffix(option.command)?)),
        // What is no lock is the rest of an argument with a comma.
        None => lock.parse::<Driver>().ok().map(|_| lock.to_owned()),
    });
    shown.collect::<Vec<_>>().join(",")
}

/// The command line without private details: only the last part of paths, and no users or passwords in URLs.
pub(crate) fn shareable_command(arguments: impl IntoIterator<Item = String>) -> String {
    arguments.into_iter().map(|argument| shareable(&argument)).collect::<Vec<_>>().join(" ")
}

fn shareable(argument: &str) -> String {
    let (option, value) = match argument.split_once('=') {
        // A URL may also contain `=`.
        Some((option, value)) if option.starts_with("--") && !option.contains("://") => {
            (format!("{option}="), value)
        }
        _ => (String::new(), argument),
    };
    let shown = |part: &str| if part.contains("://") { without_password(part) } else { part.to_owned() };
    let parts: Vec<_> = value.split(',').map(|part| without_path(&shown(part))).collect();
    let value = parts.join(",");
    if value.contains(char::is_whitespace) { format!("{option}'{value}'") } else { option + &value }
}

fn without_path(part: &str) -> String {
    let leads_through_this_machine = part.starts_with(['/', '~', '.']) && part.contains('/');
    if !leads_through_this_machine {
        return part.to_owned();
    }
    part.trim_end_matches('/').rsplit('/').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::{shareable_command, shown, without_cells};

    fn shared(arguments: &[&str]) -> String {
        shareable_command(arguments.iter().map(|&argument| argument.to_owned()))
    }

    #[test]
    fn a_command_names_no_path_of_this_machine() {
        assert_eq!(
            shared(&[
                "/home/someone/target/release/loadgen",
                "run",
                "--out",
                "/home/someone/results/",
                "--nodes",
                "40"
            ]),
            "loadgen run --out results --nodes 40"
        );
        assert_eq!(shared(&["./target/debug/loadgen", "run", "--out=~/there"]), "loadgen run --out=there");
        assert_eq!(
            shared(&["loadgen", "compare", "results/a", "results/b"]),
            "loadgen compare results/a results/b"
        );
    }

    #[test]
    fn a_command_names_no_password() {
        assert_eq!(
            shared(&[
                "loadgen",
                "run",
                "--endpoints",
                "redis://user:p@ss:w@h1:7001,rediss://:secret@h2,redis://h3:7003"
            ]),
            "loadgen run --endpoints redis://h1:7001,rediss://h2,redis://h3:7003"
        );
        assert_eq!(shared(&["loadgen", "--endpoints=redis://u:p@h"]), "loadgen --endpoints=redis://h");
    }

    #[test]
    fn a_command_names_no_cell_of_a_log() {
        let arguments =
            ["--where", "user=ann=1", "--where=2!=bob", "--where", "key!=", "--columns", "name=user"];
        let shown: Vec<String> = without_cells(arguments.map(str::to_owned).into_iter()).collect();
        assert_eq!(shown.join(" "), "--where user=… --where=2!=… --where key!= --columns name=user");
        let shown =
            without_cells(["--pattern", "ann (.*)", "--pattern=bob=(.*)"].map(str::to_owned).into_iter());
        assert_eq!(Vec::from_iter(shown), ["--pattern", "…", "--pattern=…"]);
    }

    #[test]
    fn a_command_can_be_pasted() {
        assert_eq!(
            shared(&["loadgen", "run", "--scenario", "two words"]),
            "loadgen run --scenario 'two words'"
        );
    }

    #[test]
    fn no_part_of_a_password_is_shown() {
        assert_eq!(shown("--endpoints=redis://:s3,cret@a,redis://b"), "--endpoints=redis://a,redis://b");
        assert_eq!(shown("postgres://a/db?password=s3,cret"), "postgres://a/db");
        assert_eq!(shown("--lock=a=exec:/home/me/a --key=s3,cret"), "--lock=a=exec:…");
        assert_eq!(shown("setnx,exec:a redis://:s3cret@a"), "setnx,exec:…");
        assert_eq!(shown("--rates=1,2"), "--rates=1,2");
    }
}
