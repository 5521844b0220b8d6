//! `loadgen scenarios`: lists the built-in scenarios, or prints one.

use clap::Args;
use loadgen_engine::scenario::{BUILTIN, ScenarioError};
use loadgen_record::{Error, Exit};

use super::help::EXPERIMENTS;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  loadgen scenarios
  loadgen scenarios gc-pause > mine.toml       a scenario to start from; then: loadgen run --scenario mine.toml")]
pub(crate) struct ScenariosArgs {
    /// Print this scenario's file
    pub(crate) name: Option<String>,
}

pub(crate) fn run(args: &ScenariosArgs) -> Result<Exit, Error> {
    if let Some(name) = args.name.as_deref() {
        let found = BUILTIN.iter().find(|builtin| builtin.name == name);
        say!("{}", found.ok_or_else(|| ScenarioError::unknown(name))?.text.trim_end());
        return Ok(Exit::Fine);
    }
    for (is_everyday, heading) in [(true, "Everyday scenarios:"), (false, EXPERIMENTS)] {
        say!("{heading}");
        for builtin in BUILTIN.iter().filter(|builtin| builtin.is_everyday == is_everyday) {
            say!("{:<16} {}", builtin.name, builtin.scenario()?.about);
        }
        say!("");
    }
    say!(
        "`loadgen scenarios NAME > mine.toml` writes one to start from;\n`loadgen run --scenario mine.toml` runs it."
    );
    Ok(Exit::Fine)
}
