//! Exit statuses of the commands that run another command.

use std::error::Error;
use std::process::ExitCode;

use leasehold::internal::terminal::log;
use nix::libc::SIGINT;

use crate::endpoints::word_error;

/// The job has started within its interval, and that run is not known to have failed.
pub(crate) const STARTED: u8 = 121;
/// Another process holds the lease, or a job has not run and somebody should know.
pub(crate) const HELD: u8 = 122;
/// The lease was lost.
pub(crate) const LOST: u8 = 124;
/// `leasehold` itself failed.
pub(crate) const FAILED: u8 = 125;
pub(crate) const CANNOT_RUN: u8 = 126;
pub(crate) const NOT_FOUND: u8 = 127;

/// The last line of `-h`.
pub(crate) const SHORT_HELP: &str =
    "--help also lists exit statuses, and what COMMAND finds in its environment.";

/// The text after the options in `--help`.
pub(crate) const HELP: &str = "\
Exit status:
  That of COMMAND, or 128 and the number of the signal that ended it. Otherwise:
  121  COMMAND did not run: with --min-interval, the job has started already,
       and may still be running; do not retry
  122  COMMAND did not run: another process holds the lease; or with
       --min-interval, the last start is unknown, or that run has failed
  124  the lease could not be renewed, or was revoked, so COMMAND was stopped,
       or succeeded too late
  125  leasehold failed: wrong arguments, or no majority of endpoints votes
  126  COMMAND cannot be run
  127  COMMAND was not found

Environment of COMMAND:
  LEASEHOLD_NAME          the name of its lease
  LEASEHOLD_TOKEN         the fencing token, larger than that of every earlier holder
  LEASEHOLD_REMAINING_MS  how long the lease was valid at the start; it is renewed
  LEASEHOLD_RUN           marks the processes of COMMAND; do not change it

TIME is in seconds, or has units: 500ms, 30s, 1m30s, 2h, 1d.

On Linux, all processes that COMMAND starts end with the lease. Only `run` spares daemons, which have left its session and lost their parent. \
Work that COMMAND hands to Docker, systemd or another machine goes on.

If this whole machine is paused, nothing on it can stop COMMAND in time. So send the token \
along with every write, and let the receiver reject tokens smaller than one it has already seen.

Examples:
  leasehold run backup -- /usr/local/bin/backup --all
  leasehold run report --min-interval 1h -- make   # nightly, in the crontab of every machine
  leasehold elect relay -- /usr/local/bin/relay    # as a service on every machine";

/// Converts the status. Logs an error, and returns its status.
pub(crate) fn status(outcome: Result<u8, Box<dyn Error>>) -> ExitCode {
    let status = outcome.unwrap_or_else(|error| {
        log!("{}", word_error(&*error));
        FAILED
    });
    if i32::from(status) == 128 + SIGINT {
        // After Ctrl-C, a shell ends its loop or script only if the signal itself ended the command. If this
        // fails, the status has the same meaning.
        let _ = signal_hook::low_level::emulate_default_handler(SIGINT);
    }
    status.into()
}
