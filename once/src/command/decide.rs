//! `settle` and `refuse`: record the outcome of an outside call that only a person can tell.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use leasehold::internal::terminal::{log, say};
use leasehold_once::OnceDb;
use leasehold_once::admin::{Admin, Decided, RequestState};
use sqlx::Pool;

use crate::requests::RequestName;
use crate::{Outcome, Subcommand};

/// The interval for checking whether an instance has finished the request, and the number of checks.
const LOOK: Duration = Duration::from_millis(250);
const LOOKS_MAX: u32 = 240;

/// What took effect.
#[derive(Debug, Args)]
pub(crate) struct Settle {
    #[command(flatten)]
    name: RequestName,
    /// What the outside party would have returned, as JSON. `show` prints the effects of other requests
    effect: String,
    /// Replace an effect that is already recorded
    #[arg(long)]
    replace: bool,
    /// Wait until an instance of the service has finished the request
    #[arg(long)]
    wait: bool,
}

impl Subcommand for Settle {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let admin = Admin::new(pool);
        let decided = admin.settle(&self.name.work, &self.name.key(), &self.effect, self.replace).await?;
        finish(&admin, &self.name, decided, "completes", self.wait).await
    }
}

/// What did not take effect, or was reversed.
#[derive(Debug, Args)]
pub(crate) struct Refuse {
    #[command(flatten)]
    name: RequestName,
    /// Why; every repetition of the request gets this text
    #[arg(long)]
    reason: String,
    /// Refuse it even if it took effect, because you have reversed that, for example with a refund
    #[arg(long)]
    reversed: bool,
    /// Wait until an instance of the service has finished the request
    #[arg(long)]
    wait: bool,
}

impl Subcommand for Refuse {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let admin = Admin::new(pool);
        let (work, key) = (&self.name.work, self.name.key());
        let decided = if self.reversed {
            admin.refuse_reversed(work, &key, &self.reason).await?
        } else {
            admin.refuse(work, &key, &self.reason).await?
        };
        finish(&admin, &self.name, decided, "refuses", self.wait).await
    }
}

/// Prints what happens next, and waits for it if requested.
async fn finish<D: OnceDb>(
    admin: &Admin<D>,
    name: &RequestName,
    decided: Decided,
    verb: &str,
    waits: bool,
) -> Outcome {
    let (key, work) = (name.key(), &name.work);
    match decided {
        Decided::Recorded => {}
        Decided::Missing => return Ok(name.missing()),
        Decided::Finished(state) => {
            log!("nothing was changed: {key} of {work} is {state}");
            return Ok(ExitCode::FAILURE);
        }
        Decided::Known(effect) => {
            log!(
                "nothing was changed: {key} of {work} already has the effect {effect}; `show` tells why it is not finished, `settle --replace` \
                 records another effect, and `refuse --reversed` ends it after a refund"
            );
            return Ok(ExitCode::FAILURE);
        }
        other => return Err(format!("unexpected outcome {other:?}").into()),
    }
    say!("recorded; an instance of {work} {verb} {key} within seconds, if one is running");
    if !waits {
        return Ok(ExitCode::SUCCESS);
    }
    for _ in 0..LOOKS_MAX {
        let Some(request) = admin.request(&name.work, &key).await? else { return Ok(name.missing()) };
        match request.report.state {
            RequestState::Completed => {
                say!("completed, with the answer {}", request.answer.unwrap_or_default());
                return Ok(ExitCode::SUCCESS);
            }
            RequestState::Failed => {
                say!("refused: {}", request.report.problem.unwrap_or_default());
                return Ok(ExitCode::SUCCESS);
            }
            _ => tokio::time::sleep(LOOK).await,
        }
    }
    log!(
        "no instance finished it within {:?}; check that one is running, and what `show` prints",
        LOOK * LOOKS_MAX
    );
    Ok(ExitCode::FAILURE)
}
