//! `list`, `show`, `remove`, `remove-scope` and `keep`: requests and their stored data.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use leasehold::internal::durations::about;
use leasehold::internal::terminal::{log, print_json, print_table, say};
use leasehold_once::admin::{Admin, RequestDetails, RequestReport, RequestSearch};
use leasehold_once::{Key, OnceDb};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::to_string_pretty;
use sqlx::Pool;

use crate::json::{millis, raw};
use crate::{Outcome, Subcommand};

/// The length at which a table cuts a problem.
const PROBLEM_CHARS_MAX: usize = 80;

/// Which requests are listed.
#[derive(Debug, Args)]
pub(crate) struct ListRequests {
    /// Only requests of this work
    work: Option<String>,
    /// Only requests of this scope, such as a customer
    #[arg(long)]
    scope: Option<String>,
    /// Also list requests that seem to be in progress
    #[arg(long)]
    all: bool,
    /// The most requests to list
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Continue after this position, which the previous call printed
    #[arg(long, value_name = "POSITION")]
    after: Option<String>,
    /// Print JSON, for scripts
    #[arg(long)]
    json: bool,
}

impl Subcommand for ListRequests {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let mut search = RequestSearch::default();
        search.work.clone_from(&self.work);
        search.scope = self.scope;
        search.all_unfinished = self.all;
        search.after = self.after;
        // One more than needed shows whether these are all.
        search.limit = self.limit + 1;
        let mut requests = Admin::new(pool).requests(&search).await?;
        let is_cut = requests.len() > self.limit as usize;
        requests.truncate(self.limit as usize);
        let next = requests.last().filter(|_| is_cut).map(|last| last.position.as_str());
        if self.json {
            let requests = requests.iter().map(ReportJson).collect();
            print_json(&to_string_pretty(&RequestsJson { requests, next })?);
        } else if requests.is_empty() {
            let what = if self.all { "unfinished" } else { "unresolved" };
            say!("no request is {what}");
        } else {
            print_requests(&requests);
            if let Some(next) = next {
                say!("there are more: --after {next}");
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

pub(crate) fn print_requests(requests: &[RequestReport]) {
    print_table(["WORK", "SCOPE", "KEY", "STATE", "AGE", "ATTEMPTS", "PROBLEM"], requests.iter().map(row));
}

fn row(request: &RequestReport) -> [String; 7] {
    let RequestReport { work, key, state, age, unknown_count, problem, .. } = request;
    [
        work.clone(),
        key.scope().to_owned(),
        key.id().to_owned(),
        state.to_string(),
        about(*age),
        unknown_count.to_string(),
        shortened(problem.as_deref()),
    ]
}

/// The beginning of a problem, for a table.
pub(crate) fn shortened(problem: Option<&str>) -> String {
    let problem = problem.unwrap_or("-");
    match problem.char_indices().nth(PROBLEM_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &problem[..end]),
        None => problem.to_owned(),
    }
}

/// One request.
#[derive(Debug, Args)]
pub(crate) struct RequestName {
    /// The name of its work
    pub(crate) work: String,
    /// Its key
    pub(crate) key: String,
    /// The scope of the key, if it has one
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) scope: String,
}

impl RequestName {
    pub(crate) fn key(&self) -> Key {
        Key::of_record(as_stored(&self.scope), as_stored(&self.key))
    }

    /// Reports that the request does not exist.
    pub(crate) fn missing(&self) -> ExitCode {
        let (work, key) = (&self.work, self.key());
        log!(
            "{work} has no request {key}: it never arrived, was rolled back, was removed or erased, or is forgotten. Keys that callers choose also need --scope"
        );
        ExitCode::FAILURE
    }
}

/// Converts text to the form in the table. It may be a hash copied from there.
fn as_stored(text: &str) -> String {
    const HASH_LEN: usize = 64;
    let is_hash = text.strip_prefix("sha256:").is_some_and(|hash| hash.len() == HASH_LEN);
    if is_hash { text.to_owned() } else { Key::new(text).id().to_owned() }
}

/// Which request is shown.
#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    name: RequestName,
    /// Print JSON, for scripts
    #[arg(long)]
    json: bool,
}

impl Subcommand for Show {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let found = Admin::new(pool).request(&self.name.work, &self.name.key()).await?;
        let Some(request) = found else { return Ok(self.name.missing()) };
        if self.json {
            print_json(&to_string_pretty(&DetailsJson(&request))?);
        } else {
            print_details(&request);
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn print_details(request: &RequestDetails) {
    let RequestReport { work, key, state, step, unknown_count, problem, due_in, .. } = &request.report;
    let step = step.as_ref().filter(|_| !state.is_finished());
    let step = step.map(|step| format!(", {step}")).unwrap_or_default();
    say!("{work} {key}: {state}{step}");
    say!("  arrived   {} ({} ago)", timestamp(request.report.created_at_ms), about(request.report.age));
    if request.is_remembered {
        say!("  expired   its key is remembered; its content, effect and answer were removed");
        if let Some(problem) = problem {
            say!("  problem   {problem}");
        }
        say!("  step id   {}", request.step_id);
        return;
    }
    say!("  request   {}", request.request);
    say!("  effect    {}", request.effect.as_deref().unwrap_or("none"));
    say!("  answer    {}", request.answer.as_deref().unwrap_or("none"));
    if let Some(problem) = problem {
        say!("  problem   {problem}");
    }
    if let Some(refusal) = &request.refusal {
        say!("  decision  refuse it: {refusal}");
    }
    say!("  step id   {}", request.step_id);
    if state.is_finished() {
        say!("  expires   in {}", about(request.expires_in.unwrap_or_default()));
    } else {
        say!("  attempts  {unknown_count} without a known outcome");
        say!("  next      {}", next(request, &about(*due_in)));
    }
}

/// Describes what happens next to an unfinished request.
fn next(request: &RequestDetails, due_in: &str) -> String {
    match request.report.step.as_deref() {
        _ if request.refusal.is_some() => "an instance refuses it, as soon as one is running".to_owned(),
        _ if request.effect.is_some() => {
            "the effect is known; an instance writes the rows and the answer".to_owned()
        }
        _ if request.report.is_unsent() => "nothing, until you run `send-now` or `refuse`".to_owned(),
        _ if request.report.is_too_old => {
            "nothing, until a webhook reports the outcome, or you run `settle` or `refuse`".to_owned()
        }
        Some("ACCEPTED") => {
            "the outside party decides; its webhook reports the outcome, or you record it".to_owned()
        }
        Some("NOT_DONE") => format!("the outside party did nothing yet, and is called again in {due_in}"),
        _ => format!("an instance checks it in {due_in}"),
    }
}

/// Which request is removed.
#[derive(Debug, Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    name: RequestName,
}

impl Subcommand for Remove {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let (admin, work, key) = (Admin::new(pool), &self.name.work, self.name.key());
        if admin.remove(work, &key).await? {
            say!("removed {key} of {work}; a repetition with this key runs again");
            return Ok(ExitCode::SUCCESS);
        }
        let Some(request) = admin.request(work, &key).await? else {
            return Ok(self.name.missing());
        };
        log!(
            "{key} of {work} is {}, and cannot be removed before it is finished; `settle` or `refuse` it first",
            request.report.state
        );
        Ok(ExitCode::FAILURE)
    }
}

/// Whose requests are removed.
#[derive(Debug, Args)]
pub(crate) struct RemoveScope {
    /// The scope
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    scope: String,
}

impl Subcommand for RemoveScope {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        let removed = Admin::new(pool).remove_scope(&self.scope).await?;
        say!(
            "removed {} finished requests of {}; hashes of their keys stay, so that they never run again",
            removed.removed,
            self.scope
        );
        if removed.unfinished == 0 {
            return Ok(ExitCode::SUCCESS);
        }
        log!(
            "{} requests remain, because they are not finished; see `leasehold-once list --all --scope {}`",
            removed.unfinished,
            self.scope
        );
        Ok(ExitCode::FAILURE)
    }
}

/// How long requests are kept.
#[derive(Debug, Args)]
pub(crate) struct Keep {
    /// The name of the work
    work: String,
    /// How many days requests are kept after they finish
    #[arg(long)]
    days: u32,
    /// Also forget the keys of removed requests that finished more than this many days ago. If such a key returns, it runs again
    #[arg(long, value_name = "DAYS")]
    remember_days: Option<u32>,
}

impl Subcommand for Keep {
    async fn run<D: OnceDb>(self, pool: Pool<D>) -> Outcome {
        const DAY: Duration = Duration::from_secs(24 * 3_600);
        let admin = Admin::new(pool);
        let kept = admin.keep(&self.work, DAY * self.days).await?;
        say!(
            "{} finished requests of {} are kept for {} days; {} older ones were removed, of which {} keep their keys",
            kept.kept,
            self.work,
            self.days,
            kept.removed,
            kept.remembered
        );
        if let Some(days) = self.remember_days {
            let forgotten = admin.forget(&self.work, DAY * days).await?;
            say!("{forgotten} keys older than {days} days were forgotten");
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn timestamp(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| "-".to_owned(), |time| time.to_string())
}

#[derive(Serialize)]
struct RequestsJson<'a> {
    requests: Vec<ReportJson<'a>>,
    /// The value for `--after`, if there are more requests.
    next: Option<&'a str>,
}

struct ReportJson<'a>(&'a RequestReport);

impl ReportJson<'_> {
    fn add_to<M: SerializeMap>(&self, object: &mut M) -> Result<(), M::Error> {
        let Self(report) = self;
        let due_in_ms = (!report.state.is_finished()).then(|| millis(report.due_in));
        object.serialize_entry("work", &report.work)?;
        object.serialize_entry("scope", report.key.scope())?;
        object.serialize_entry("key", report.key.id())?;
        object.serialize_entry("state", report.state.as_str())?;
        object.serialize_entry("step", &report.step)?;
        object.serialize_entry("created", &timestamp(report.created_at_ms))?;
        object.serialize_entry("age_ms", &millis(report.age))?;
        object.serialize_entry("unknown_count", &report.unknown_count)?;
        object.serialize_entry("problem", &report.problem)?;
        object.serialize_entry("too_old", &report.is_too_old)?;
        object.serialize_entry("due_in_ms", &due_in_ms)
    }
}

impl Serialize for ReportJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        self.add_to(&mut object)?;
        object.end()
    }
}

struct DetailsJson<'a>(&'a RequestDetails);

impl Serialize for DetailsJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(details) = self;
        let mut object = serializer.serialize_map(None)?;
        ReportJson(&details.report).add_to(&mut object)?;
        object.serialize_entry("step_id", details.step_id.as_str())?;
        object.serialize_entry("remembered", &details.is_remembered)?;
        object.serialize_entry("request", &raw(&details.request).filter(|_| !details.is_remembered))?;
        object.serialize_entry("effect", &details.effect.as_deref().and_then(raw))?;
        object.serialize_entry("answer", &details.answer.as_deref().and_then(raw))?;
        object.serialize_entry("refusal", &details.refusal)?;
        object.serialize_entry("expires_in_ms", &details.expires_in.map(millis))?;
        object.end()
    }
}
