//! `leasehold revoke`: takes a lease away from its holder.

use std::process::ExitCode;

use clap::Args;
use leasehold::internal::admin::{AdminError, LeaseStanding, Lookout};
use leasehold::internal::durations::about;
use leasehold::internal::terminal::{log, say};

use crate::endpoints::Endpoints;
use crate::holder::holder;
use crate::status;

/// Arguments of `leasehold revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// The lease's name
    name: String,
    /// The reason, shown in the holder's log and by `leasehold status`
    #[arg(long)]
    reason: String,
    /// Return when the holder has released the lease, or its locks have expired
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    endpoints: Endpoints,
}

/// Revokes a lease. With `--wait`, waits for its end.
pub(crate) async fn run(args: RevokeArgs) -> Result<ExitCode, AdminError> {
    let mut lookout = Lookout::connect(&args.endpoints.builder()?)?;
    let revoked = lookout.revoke(&args.name, &args.reason).await;
    // After any other error, the name of a slot would fail in the same way.
    if let Ok(_) | Err(AdminError::NotHeld { .. }) = revoked {
        let status = lookout.status(Some(&args.name), 1).await?;
        let is_unknown = status.leases.first().is_some_and(|lease| lease.standing == LeaseStanding::Unknown);
        if is_unknown && revoked.is_err() {
            log!("nothing is revoked: {:?} may be held, but too few endpoints can tell by whom", args.name);
            status::print_endpoints(&status.endpoints, |line| log!("{line}"));
            return Ok(ExitCode::FAILURE);
        }
        for slot in status.leases.iter().skip(1) {
            log!(
                "{} has a name of its own, and is not revoked; for that, run this command with {}",
                slot.name,
                argument(&slot.name)
            );
        }
        if revoked.is_err() && args.name.contains('*') {
            log!("this command takes one name, and no pattern; `leasehold status` lists the names");
        }
        if status.is_cut && revoked.is_err() {
            status::tell_missed_slots();
        }
    }
    let revoked = revoked?;
    let lease = &revoked.lease;
    say!("revoked: {} can no longer be renewed by its holder, {}", lease.name, holder(lease));
    if !args.wait {
        say!("it ends within {}; the next holder gets it then", about(lease.left));
    } else if lookout.await_end(&revoked).await {
        say!("the lease has ended");
    } else {
        log!("the lease is not known to have ended; see `leasehold status {}`", status_argument(&args.name));
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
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

/// The same for `leasehold status`, which takes a plain star for a wildcard.
fn status_argument(name: &str) -> String {
    argument(&name.replace('*', r"\*"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use leasehold::internal::admin::NamePattern;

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

    #[test]
    fn status_reads_the_name_in_a_remedy_as_no_pattern() {
        for name in ["job", "a*", r"a\*b*"] {
            let script = format!("printf %s {}", status_argument(name));
            let output = Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(NamePattern::new(&String::from_utf8(output.stdout).unwrap()).name(), Some(name));
        }
    }
}
