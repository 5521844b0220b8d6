//! What `-h` shows: the everyday commands and options, on one screen. `--help` has all options.

use std::fmt::Write as _;

use clap::{Arg, Command};

use super::options::default_of;

/// The heading of the commands and scenarios that few users need.
pub(super) const EXPERIMENTS: &str = "For the project's own experiments:";
/// Those commands.
const EXPERIMENTAL: [&str; 3] = ["rates", "contention", "simulate"];

/// The id of an option, and a text that fits beside it in 80 columns.
type Brief = (&'static str, &'static str);

const LOAD: [Brief; 7] = [
    ("rate", "Acquisitions per second"),
    ("keys", "Number of names to lock"),
    ("hold", "How long each lease is held"),
    ("ttl", "TTL of the leases"),
    ("duration", "Length of the measured part"),
    ("nodes", "Number of clients"),
    ("scenario", "A load with faults; see `loadgen scenarios`"),
];
const ENDPOINTS: Brief = ("endpoints", "Use running servers instead of starting some");
const OUT: Brief = ("out", "Folder for results");
const RUN: [Brief; 5] = [
    ("trace", "Replay this log as the load"),
    ("lock", "Such as redis-plain"),
    ENDPOINTS,
    ("max_p99", "Fail if p99 of the acquisitions is over this"),
    OUT,
];
const SUITE: [Brief; 4] = [
    ("locks", "Only these locks, such as leasehold,rslock"),
    ("repeats", "Runs of each lock; speed needs 5"),
    ENDPOINTS,
    OUT,
];
const DEMO: [Brief; 4] = [
    ("skew", "Popularity of the names, such as hot:10%"),
    ("trace", "Replay this log as the load"),
    ("lock", "The lock to switch from"),
    OUT,
];
const COMPARE: [Brief; 8] = [
    ("fail_if", "Exit with 2 if, say, 'p99 > +10%' or 'p99 > 12ms'"),
    ("html", "Write a page with charts into this file"),
    ("json", "Print JSON instead of the table"),
    ("csv", "Print comma-separated values instead of the table"),
    ("verbose", "Print all figures"),
    ("vary", "Allow runs that differ in, say, nodes or rate"),
    ("unit", "Unit of HDR files that state none: ns, us, ms or s"),
    ("tag", "Use only this tag of each HDR log"),
];

/// Arranges the help of the whole command line.
pub(super) fn arranged(loadgen: Command) -> Command {
    let of_run = "Example: loadgen run --keys 4 --rate 60 --hold 20ms";
    let of_suite = "Example: loadgen suite --scenario server-crash --locks redis-plain,leasehold";
    let of_demo = "Example: loadgen demo --rate 200 --keys 1000 --skew hot:10% --hold 30ms";
    let of_compare = "Example: loadgen compare before after --fail-if 'p99 > +10%'";
    let loadgen = [
        ("run", [&LOAD[..], &RUN].concat(), of_run),
        ("suite", [&LOAD[..], &SUITE].concat(), of_suite),
        ("demo", [&LOAD[..4], &DEMO].concat(), of_demo),
        ("compare", COMPARE.to_vec(), of_compare),
    ]
    .into_iter()
    .fold(loadgen, |loadgen, (name, everyday, example)| {
        // `mut_subcommand` would move it to the end of the list.
        loadgen.mut_subcommands(|command| {
            if command.get_name() == name { shortened(command, &everyday, example) } else { command }
        })
    });
    with_experiments_apart(loadgen)
}

/// Leaves only these options in `-h`. They come first in `--help` too.
fn shortened(command: Command, everyday: &[Brief], example: &str) -> Command {
    let in_full = command.get_after_help().cloned().unwrap_or_default();
    let in_brief = format!("{example}\n--help shows all options, more examples and the exit statuses.");
    command.after_long_help(in_full).after_help(in_brief).mut_args(|option| {
        match everyday.iter().enumerate().find(|(_, (id, _))| option.get_id() == id) {
            Some((at, (_, text))) => briefly(option, text).help_heading(None).display_order(at),
            None if option.is_positional() => option,
            None => {
                let at = everyday.len() + option.get_display_order();
                option.hide_short_help(true).display_order(at)
            }
        }
    })
}

/// Gives an option this text in `-h`. Its own text and its list of values stay in `--help`.
fn briefly(option: Arg, text: &str) -> Arg {
    let mut in_full =
        option.get_long_help().or_else(|| option.get_help()).map(ToString::to_string).unwrap_or_default();
    let values = option.get_possible_values();
    let values: Vec<String> = values
        .iter()
        .filter_map(|value| Some(format!("- {}: {}", value.get_name(), value.get_help()?)))
        .collect();
    if !values.is_empty() {
        in_full = format!("{in_full}\n\nPossible values:\n{}", values.join("\n"));
    }
    let default = default_of(&option)
        .filter(|_| !text.contains("[default"))
        .map(|value| format!(" [default: {value}]"))
        .unwrap_or_default();
    option.long_help(in_full).help(format!("{text}{default}")).hide_possible_values(!values.is_empty())
}

/// clap has a single list of commands, so the template has the second one.
fn with_experiments_apart(loadgen: Command) -> Command {
    let (heading, literal) = (*loadgen.get_styles().get_header(), *loadgen.get_styles().get_literal());
    let mut list = String::new();
    for command in EXPERIMENTAL.iter().filter_map(|name| loadgen.find_subcommand(name)) {
        let about = command.get_about().cloned().unwrap_or_default();
        writeln!(list, "  {literal}{:<10}{literal:#} {about}", command.get_name()).unwrap_or_default();
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{heading}Commands:{heading:#}\n{{subcommands}}\n\n\
         {heading}{EXPERIMENTS}{heading:#}\n{list}\n{heading}Options:{heading:#}\n{{options}}{{after-help}}"
    );
    loadgen.help_template(template).mut_subcommands(|command| {
        let is_apart = command.is_hide_set() || EXPERIMENTAL.contains(&command.get_name());
        command.hide(is_apart)
    })
}
