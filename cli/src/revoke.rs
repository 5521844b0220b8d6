//! `leasehold revoke`: takes a lease away from its holder.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use leasehold::internal::admin::{self, AdminError, LeaseReport, LeaseStanding};
use leasehold::internal::terminal::{log, say, span};

use crate::endpoints::Endpoints;
use crate::holder::holder;
use crate::status;

/// How often to check whether a revoked lease is over, and the number of checks. A lease may last 30 s, and
/// be extended once.
const LOOK: Duration = Duration::from_millis(250);
const LOOKS_MAX: u32 = 260;

/// Arguments of `leasehold revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// The lease's name
    name: String,
    /// The reason, shown in the holder's log and by `leasehold status`
    #[arg(long)]
    reason: String,
    /// Return when the holder has confirmed the end, or its TTL has passed
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    endpoints: Endpoints,
}

/// Revokes a lease. With `--wait`, waits for its end.
pub(crate) async fn run(args: RevokeArgs) -> Result<ExitCode, AdminError> {
    let builder = args.endpoints.builder()?;
    let revoked = admin::revoke(&builder, &args.name, &args.reason).await;
    // After any other error, the name of a slot would fail in the same way.
    let may_mean_slot = matches!(revoked, Err(AdminError::NotHeld { .. }));
    for slot in status::find_slots(&builder, &args.name, may_mean_slot).await {
        log!("{} has a name of its own, and is not revoked", slot.name);
    }
    let lease = revoked?;
    say!("revoked: {} can no longer be renewed by its holder, {}", lease.name, holder(&lease));
    if !args.wait {
        say!("it ends within {}; the next holder gets it then", span(lease.left.unwrap_or_default()));
        return Ok(ExitCode::SUCCESS);
    }
    for _ in 0..LOOKS_MAX {
        let status = admin::status(&builder, Some(&args.name), 1).await?;
        if status.leases.first().is_none_or(|now| is_over(&lease, now)) {
            say!("the lease has ended");
            return Ok(ExitCode::SUCCESS);
        }
        tokio::time::sleep(LOOK).await;
    }
    log!("the lease has not ended yet; see `leasehold status {}`", argument(&args.name));
    Ok(ExitCode::FAILURE)
}

/// Whether the lease is free, or has a new holder.
fn is_over(revoked: &LeaseReport, now: &LeaseReport) -> bool {
    now.standing == LeaseStanding::Free || now.fencing_token > revoked.fencing_token
}

/// A name as the last argument of a command that people paste into a shell.
fn argument(name: &str) -> String {
    let dashes = if name.starts_with('-') { "-- " } else { "" };
    if name.chars().all(|c| c.is_ascii_alphanumeric() || "_.:-/@".contains(c)) {
        return format!("{dashes}{name}");
    }
    // Only `$'…'` can spell characters that a terminal would obey or hide.
    format!("{dashes}$'{}'", name.as_bytes().escape_ascii())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_the_name_in_a_remedy_as_that_name() {
        assert_eq!(argument("tenant/7"), "tenant/7");
        for name in ["-1", "a b", "$(echo x);`echo y`", "it's \"\\\"", "\u{1b}[2J\n\u{202e}ü0", "~*!"] {
            let script = format!("set -- {}; printf %s \"${{@: -1}}\"", argument(name));
            let output = Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), name);
        }
    }
}
