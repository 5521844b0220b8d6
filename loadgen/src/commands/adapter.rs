//! `loadgen adapter`: offers a built-in lock as a program for `--lock exec:`, or writes out the other adapters.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use loadgen_engine::locks::{self, Driver};
use loadgen_record::{Error, Exit};

use super::options::LockParser;

/// The name and the text of each of these files in `adapters/`.
macro_rules! shipped {
    ($($name:literal),*) => {
        [$(($name, include_str!(concat!("../../adapters/", $name)))),*]
    };
}

const SHIPPED: [(&str, &str); 7] = shipped!(
    "README.md",
    "adapter.py",
    "leasehold_py.py",
    "redis_py.py",
    "python_redis_lock.py",
    "node-redlock.mjs",
    "package.json"
);

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
#[command(after_help = "\
Examples:
  loadgen adapter --write adapters                             adapters to run or to copy, and the protocol
  loadgen run --lock 'pipe=exec:loadgen adapter none'          what the pipe alone costs
  loadgen run --lock 'piped=exec:loadgen adapter leasehold'    leasehold, with a process for each node")]
pub(crate) struct AdapterArgs {
    /// The lock to offer
    #[arg(value_parser = LockParser)]
    lock: Option<Driver>,
    /// Write the adapters for redis-py, python-redis-lock, node-redlock and our Python package into this folder, with a README.md that
    /// describes the protocol
    #[arg(long, value_name = "DIR")]
    write: Option<PathBuf>,
}

pub(crate) fn run(args: &AdapterArgs) -> Result<Exit, Error> {
    if let Some(folder) = &args.write {
        write_shipped(folder)?;
    } else if let Some(lock) = args.lock {
        locks::adapt(lock)?;
    }
    Ok(Exit::Fine)
}

/// Writes nothing if that would replace a file of the user's.
fn write_shipped(folder: &Path) -> Result<(), Error> {
    let files = SHIPPED.map(|(name, text)| (folder.join(name), text));
    let differs =
        |path: &Path, text: &str| path.exists() && !fs::read(path).is_ok_and(|old| old == text.as_bytes());
    if let Some((path, _)) = files.iter().find(|(path, text)| differs(path, text)) {
        return Err(format!("{} exists, and has other contents; name another folder", path.display()).into());
    }
    for (path, text) in files {
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, text));
        written.map_err(|error| format!("cannot write {}: {error}; name another folder", path.display()))?;
        say!("{}", path.display());
    }
    Ok(())
}
