//! `send-now`: sends requests that became too old before any call had acted.

use std::io::{self, BufRead as _, Read as _};
use std::process::ExitCode;

use clap::Args;
use leasehold::internal::terminal::{log, say};
use leasehold_once::OnceDb;
use leasehold_once::admin::{Admin, RequestReport, RequestState, Sending};
use sqlx::Pool;

use crate::requests::{RequestName, print_requests};
use crate::{Outcome, Subcommand};

/// The most requests that are shown before the question.
const SHOWN_MAX: usize = 20;
/// The most bytes that are read as the answer.
const ANSWER_LEN_MAX: u64 = 100;

/// Which requests are sent.
#[derive(Debug, Args)]
pub(crate) struct SendNow {
    /// The name of the work
    work: String,
    /// The key of one request
    #[arg(required_unless_present = "all")]
    key: Option<String>,
    /// The scope of the key, if it has one
    #[arg(long)]
    scope: Option<String>,
    /// Send all such requests of the work
    #[arg(long, conflicts_with_all = ["key", "scope"])]
    all: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

impl Subcommand for SendNow {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let (admin, work) = (Admin::new(pool), self.work);
        let requests = match self.key {
            None => admin.unsent(&work).await?,
            Some(key) => {
                let name = RequestName { work: work.clone(), key, scope: self.scope.unwrap_or_default() };
                let Some(request) = admin.request(&work, &name.key()).await? else {
                    return Ok(name.missing());
                };
                if !request.report.is_unsent() {
                    log!("nothing was changed: {} of {work} {}", name.key(), obstacle(&request.report));
                    return Ok(ExitCode::FAILURE);
                }
                vec![request.report]
            }
        };
        if requests.is_empty() {
            say!(
                "no request of {work} waits to be sent; only a running instance finds requests too old, and `leasehold-once list` shows those \
                 that are in doubt"
            );
            return Ok(ExitCode::SUCCESS);
        }
        print_requests(&requests[..requests.len().min(SHOWN_MAX)]);
        log!(
            "warning: a restored backup lacks the calls that were made after it. If this database was restored, the outside party may have acted \
             on these requests, and would act again. Then look for their step ids there first, and `settle` those that you find"
        );
        if !self.yes && !is_confirmed(requests.len())? {
            log!("nothing was changed; answer yes, or pass --yes");
            return Ok(ExitCode::FAILURE);
        }
        // Only what was confirmed is sent, although other requests may have become too old since.
        let mut scheduled = 0;
        for request in &requests {
            scheduled += usize::from(admin.send_now(&work, &request.key).await? == Sending::Scheduled);
        }
        say!("an instance of {work} sends {scheduled} requests, if one is running");
        if scheduled < requests.len() {
            log!(
                "{} requests have changed in the meantime, and were left alone; see `leasehold-once list`",
                requests.len() - scheduled
            );
            return Ok(ExitCode::FAILURE);
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Why a request is not sent, and what to do instead.
fn obstacle(request: &RequestReport) -> String {
    match request.state {
        RequestState::Pending => {
            "is not left as too old; an instance deals with it, if one is running".to_owned()
        }
        RequestState::Processing => {
            "has a call that may have acted; ask the outside party, and `settle` or `refuse` the request"
                .to_owned()
        }
        state => format!("is {state}"),
    }
}

fn is_confirmed(count: usize) -> io::Result<bool> {
    log!("send {count} requests now? Answer yes or no");
    let mut answer = String::new();
    io::stdin().lock().take(ANSWER_LEN_MAX).read_line(&mut answer)?;
    Ok(["yes", "y"].iter().any(|word| answer.trim().eq_ignore_ascii_case(word)))
}
