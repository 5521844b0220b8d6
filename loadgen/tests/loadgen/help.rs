//! `-h` has the everyday options on one screen, and `--help` has all. Lists begin with what most users need.

use crate::{loadgen, text, unwrapped};

fn printed(args: &str) -> String {
    text(&loadgen(args).stdout)
}

/// The options that a help lists, in order.
fn options(help: &str) -> Vec<&str> {
    let lines = help.lines().filter(|line| line.get(6..8) == Some("--"));
    lines.filter_map(|line| line[6..].split(' ').next()).collect()
}

#[test]
fn help_is_no_error() {
    let help = loadgen("run --help");
    assert_eq!(help.status.code(), Some(0));
    assert!(text(&help.stdout).contains("Exit status"));
    assert_eq!(loadgen("--version").status.code(), Some(0));
    assert_eq!(loadgen("").status.code(), Some(1));
}

#[test]
fn the_short_help_fits_a_screen_and_the_long_one_keeps_the_rest() {
    for (command, first, count, rare) in [
        ("run", "--rate", 12, "--processes"),
        ("suite", "--rate", 11, "--no-mutations"),
        ("demo", "--rate", 8, "--columns"),
        ("compare", "--fail-if", 8, "--sum"),
    ] {
        let [short, long] = ["-h", "--help"].map(|flag| printed(&format!("{command} {flag}")));
        let lines: usize = short.lines().map(|line| line.chars().count().div_ceil(80).max(1)).sum();
        assert!(lines < 24, "{short}");
        let (mut everyday, all) = (options(&short), options(&long));
        assert_eq!(everyday.pop(), Some("--help"));
        assert_eq!((everyday[0], everyday.len()), (first, count), "{short}");
        assert!(all.starts_with(&everyday) && all.contains(&rare) && !everyday.contains(&rare), "{long}");
    }
    assert!(printed("run --help").contains("- rslock: "), "it explains the locks");
}

#[test]
fn the_help_has_the_defaults_of_the_load() {
    for command in ["run", "suite"] {
        for (flag, option, default) in [
            ("-h", "nodes", "40"),
            ("-h", "rate", "500"),
            ("-h", "keys", "200"),
            ("-h", "hold", "2ms"),
            ("--help", "hold", "2ms"),
            ("--help", "warm-up", "2s"),
        ] {
            let help = unwrapped(&loadgen(&format!("{command} {flag}")).stdout);
            let (_, rest) = help.split_once(&format!(" --{option} <")).unwrap();
            let own = rest.split(" --").next().unwrap();
            assert!(own.ends_with(&format!("[default: {default}]")), "{command} --{option}: {own}");
        }
    }
}

#[test]
fn the_lists_have_the_experiments_apart() {
    for (args, everyday, rare) in
        [("-h", "\n  demo ", "\n  simulate "), ("scenarios", "\nserver-crash ", "\nchaos ")]
    {
        let list = printed(args);
        let (first, rest) = list.split_once("own experiments:").unwrap();
        assert!(first.contains(everyday) && !first.contains(rare) && rest.contains(rare), "{list}");
        assert!(list.lines().all(|line| line.chars().count() <= 80), "{list}");
    }
}
