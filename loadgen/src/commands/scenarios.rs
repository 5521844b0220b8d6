//! `loadgen scenarios`: lists the built-in scenarios, or prints one.

use clap::Args;
use loadgen_engine::scenario::{BUILTIN, ScenarioError};
use loadgen_record::{Error, Exit};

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
    for builtin in BUILTIN {
        say!("{:<16} {}", builtin.name, builtin.scenario()?.about);
    }
    say!(
        "\n`loadgen scenarios NAME > mine.toml` writes one to start from; `loadgen run --scenario mine.toml` runs it."
    );
    Ok(Exit::Fine)
}
