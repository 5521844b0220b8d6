//! `events`, `revive` and `discard`: undelivered events.

use std::process::ExitCode;

use clap::Args;
use leasehold::internal::durations::about;
use leasehold::internal::terminal::{log, print_json, print_table, say};
use leasehold_once::OnceDb;
use leasehold_once::admin::{Admin, EventReport, EventSearch};
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use serde_json::to_string_pretty;
use sqlx::Pool;

use crate::json::{millis, raw};
use crate::requests::shortened;
use crate::{Outcome, Subcommand};

/// Which events are listed.
#[derive(Debug, Args)]
pub(crate) struct ListEvents {
    /// List events that wait for delivery instead of dead letters
    #[arg(long)]
    waiting: bool,
    /// The most events to list
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Only events with a larger number
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    after: i64,
    /// Print JSON, for scripts
    #[arg(long)]
    json: bool,
}

impl Subcommand for ListEvents {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let mut search = EventSearch::default();
        search.waiting = self.waiting;
        search.after = self.after;
        search.limit = self.limit + 1;
        let mut events = Admin::new(pool).events(&search).await?;
        let is_cut = events.len() > self.limit as usize;
        events.truncate(self.limit as usize);
        let next = events.last().filter(|_| is_cut).map(|last| last.id);
        if self.json {
            let events = events.iter().map(EventJson).collect();
            print_json(&to_string_pretty(&EventsJson { events, next })?);
        } else if events.is_empty() {
            say!("{}", if self.waiting { "no events are waiting" } else { "there are no dead letters" });
        } else {
            let row = |event: &EventReport| {
                [
                    event.id.to_string(),
                    event.topic.clone(),
                    event.key.clone(),
                    about(event.age),
                    event.failures.to_string(),
                    shortened(event.problem.as_deref()),
                ]
            };
            let head = ["NUMBER", "TOPIC", "KEY", "AGE", "FAILURES", "PROBLEM"];
            print_table(head, events.iter().map(row));
            if let Some(next) = next {
                say!("there are more: --after {next}");
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

#[derive(Serialize)]
struct EventsJson<'a> {
    events: Vec<EventJson<'a>>,
    /// The value for `--after`, if there are more events.
    next: Option<i64>,
}

struct EventJson<'a>(&'a EventReport);

impl Serialize for EventJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(event) = self;
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("id", &event.id)?;
        object.serialize_entry("topic", &event.topic)?;
        object.serialize_entry("key", &event.key)?;
        object.serialize_entry("payload", &raw(&event.payload))?;
        object.serialize_entry("age_ms", &millis(event.age))?;
        object.serialize_entry("failures", &event.failures)?;
        object.serialize_entry("problem", &event.problem)?;
        object.serialize_entry("is_dead", &event.is_dead)?;
        object.end()
    }
}

/// Which event is delivered again.
#[derive(Debug, Args)]
pub(crate) struct Revive {
    /// Its number
    event: i64,
}

impl Subcommand for Revive {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        if !Admin::new(pool).revive(self.event).await? {
            log!("event {} is not a dead letter; `leasehold-once events` lists them", self.event);
            return Ok(ExitCode::FAILURE);
        }
        say!("event {} is delivered again as soon as an outbox runs", self.event);
        Ok(ExitCode::SUCCESS)
    }
}

/// Which event is removed.
#[derive(Debug, Args)]
pub(crate) struct Discard {
    /// Its number
    event: i64,
}

impl Subcommand for Discard {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        if !Admin::new(pool).discard(self.event).await? {
            log!(
                "event {} was delivered, or does not exist; `leasehold-once events` lists dead letters, and with --waiting the other events",
                self.event
            );
            return Ok(ExitCode::FAILURE);
        }
        say!("event {} is removed; only a delivery that is under way may still arrive", self.event);
        Ok(ExitCode::SUCCESS)
    }
}
