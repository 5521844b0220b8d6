//! The command `leasehold-once`, for people on call and for scripts.
//!
//! `database`: connects to the database. `requests`, `decide`, `send`, `events`: the subcommands.

mod database;
mod decide;
mod events;
mod json;
mod requests;
mod send;

use std::error::Error;
use std::process::ExitCode;

use clap::{Args, Parser};
use leasehold::internal::terminal::{log, say};
use leasehold_once::{OnceDb, create_tables};
use sqlx::Pool;

use self::database::Database;

/// Inspect the requests and events of leasehold-once, and decide those that are stuck
#[derive(Debug, Parser)]
#[command(name = "leasehold-once", version, arg_required_else_help = true, after_help = HELP)]
enum Command {
    /// List requests whose outcome is unknown, or that are too old for their outside party, the oldest first
    List(Task<requests::ListRequests>),
    /// Show one request, with all that is stored of it
    Show(Task<requests::Show>),
    /// Record that a request took effect outside, so that it is completed
    ///
    /// Use this if the outside party cannot tell the outcome. An instance of the service then writes the business rows and the answer, as if
    /// the outside party had returned EFFECT.
    Settle(Task<decide::Settle>),
    /// Record that a request did not take effect outside and never will
    ///
    /// Every repetition of the request gets the reason. Make sure that the outside party does not act on it later.
    Refuse(Task<decide::Refuse>),
    /// Send requests that became too old before any call had acted
    ///
    /// That happens if the service was off for long, or if the outside party was busy. Requests that are in doubt or pending are never sent.
    /// After a restore, this sends again what was sent after the backup, so the command asks for confirmation.
    SendNow(Task<send::SendNow>),
    /// Remove a finished request, or its remembered or erased key
    ///
    /// If it is repeated with the same key, it runs again.
    Remove(Task<requests::Remove>),
    /// Erase the finished requests and remembered keys of a scope, such as a customer's, of all kinds of work
    ///
    /// Each leaves a hash of its scope and key, so that it never runs again. A guessable key stays guessable, and instances of 0.2.0 do not see these hashes.
    RemoveScope(Task<requests::RemoveScope>),
    /// Change how long finished requests of a work are kept, and remove older ones
    ///
    /// Their keys stay remembered, so that they never run again, except for refusals of work inside the database. The service's own setting only applies to requests that finish later.
    Keep(Task<requests::Keep>),
    /// List dead letters, which are events that were given up, or events that wait for delivery
    Events(Task<events::ListEvents>),
    /// Deliver a dead letter again
    Revive(Task<events::Revive>),
    /// Remove a dead letter or a waiting event without delivering it
    Discard(Task<events::Discard>),
    /// Create the tables, or migrate those of an earlier release
    CreateTables(Task<CreateTables>),
}

const HELP: &str = "\
Exit status:
  0  done
  1  not done: there is no such request or event, its state does not allow it, you did not confirm, or the database failed
  2  wrong arguments

The database is read from DATABASE_URL, like sqlite:shop.db or postgres://user@host/shop.";

/// A subcommand with its database.
#[derive(Debug, Args)]
struct Task<T: Args> {
    #[command(flatten)]
    task: T,
    #[command(flatten)]
    database: Database,
}

type Outcome = Result<ExitCode, Box<dyn Error>>;

/// The code of a subcommand, for either database.
trait Subcommand: Args {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome;
}

#[derive(Debug, Args)]
struct CreateTables;

impl Subcommand for CreateTables {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        create_tables(&pool).await?;
        say!("the tables exist and are up to date");
        Ok(ExitCode::SUCCESS)
    }
}

impl<T: Subcommand> Task<T> {
    async fn run(self) -> Outcome {
        self.database.run(self.task).await
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    leasehold::internal::terminal::set_program(env!("CARGO_BIN_NAME"));
    let outcome = match Command::parse() {
        Command::List(task) => task.run().await,
        Command::Show(task) => task.run().await,
        Command::Settle(task) => task.run().await,
        Command::Refuse(task) => task.run().await,
        Command::SendNow(task) => task.run().await,
        Command::Remove(task) => task.run().await,
        Command::RemoveScope(task) => task.run().await,
        Command::Keep(task) => task.run().await,
        Command::Events(task) => task.run().await,
        Command::Revive(task) => task.run().await,
        Command::Discard(task) => task.run().await,
        Command::CreateTables(task) => task.run().await,
    };
    outcome.unwrap_or_else(|error| {
        log!("{error}");
        ExitCode::FAILURE
    })
}
