//! The result of a search: its rates, the capacity, and what was full beyond it.

use loadgen_record::text::{self, DOUBT, Layout, MAY_BE_OFF, UNDECIDED, ms, percent, whole};
use loadgen_record::{Exit, Run, Skew, disturbances, title};
use loadgen_report::comparison::median;
use loadgen_report::table::Table;
use loadgen_report::{debug_build, percentile_cell};

use super::search::{AGREEING, Outcome, PRECISION, Search, Trial};

/// Processors or a name count as full from this share of the time on. Queues grow quickly there.
const FULL_SHARE: f64 = 0.7;
/// The names count as full if a perfect queue needs this share of the bound on p99.
const QUEUE_SHARE_MAX: f64 = 0.25;

/// A row for each run, and the answer.
pub(super) fn text(search: &Search<'_>, layout: Layout) -> String {
    let mut table = Table::new(["offered/s", "granted/s", "granted", "p99 in ms", "result"]);
    for run in search.trials.iter().flat_map(|trial| &trial.runs) {
        let [offered, granted] = [run.parameters.rate_per_s, run.achieved_per_s].map(rate);
        table.row([
            offered,
            granted,
            percent(run.granted_count().rate),
            percentile_cell(run, 0.99),
            result(run),
        ]);
    }
    let is_marked = table.rows.iter().flatten().any(|cell| cell.ends_with(DOUBT));
    let legend = if is_marked { format!(" A time with {DOUBT} {MAY_BE_OFF}.") } else { String::new() };
    let warning = disturbances(search.runs).map(|because| format!("Warning: {because}.{legend}"));
    let has_differing_runs = |trial: &Trial<'_>| trial.runs.len() > AGREEING;
    let rule = search
        .trials
        .iter()
        .any(has_differing_runs)
        .then(|| "Two of three runs decide about a rate.".to_owned());
    let remarks = rule.into_iter().chain(warning).chain(search.runs.first().and_then(debug_build));
    let remarks = Some(layout.lines(remarks) + "\n").filter(|remarks| remarks != "\n").unwrap_or_default();
    format!("{}\n{remarks}{}", table.laid_out(layout), layout.lines(answer(search)))
}

/// The last cell of a run's row.
pub(super) fn result(run: &Run) -> String {
    match Exit::of(run) {
        Exit::Unsafe => "NOT SAFE".to_owned(),
        Exit::NotShown => "not shown to be safe".to_owned(),
        _ => Outcome::of(run).to_string(),
    }
}

/// What one run found.
pub(super) fn of_run(run: &Run) -> String {
    format!(
        "{}, granted {}, p99 in ms: {}",
        Outcome::of(run),
        percent(run.granted_count().rate),
        percentile_cell(run, 0.99)
    )
}

/// The answer in one sentence.
pub(super) fn capacity(search: &Search<'_>) -> String {
    let Some(run) = search.runs.first() else { return String::new() };
    let (lock, passed) = (title(&run.lock), search.passed());
    let bound = format!("with p99 up to {} ms", run.bounds.max_p99_us.unwrap_or_default() / 1e3);
    let missed = search.above(passed).filter(|next| next.outcome() == Some(Outcome::Failed));
    let sustains = |amount: String| format!("{lock} sustains {amount} acquisitions per second {bound}");
    match (passed.map(|trial| trial.rate_per_s), missed) {
        (Some(most), Some(missed)) if most >= missed.rate_per_s * (1.0 - PRECISION) => {
            format!("{}, to within {} %.", sustains(rate(most)), PRECISION * 100.0)
        }
        (Some(most), _) => sustains(format!("at least {}", rate(most))) + ".",
        (None, Some(_)) => format!("{lock} sustains none of these rates {bound}. Try a lower --rate."),
        (None, None) => format!("Whether {lock} sustains any rate {bound} is {UNDECIDED}."),
    }
}

pub(super) fn answer(search: &Search<'_>) -> Vec<String> {
    let Some(run) = search.runs.first() else { return Vec::new() };
    let (lock, passed) = (title(&run.lock), search.passed());
    let next = search.above(passed);
    let safety =
        (Exit::about_safety(search.runs) == Some(Exit::Unsafe)).then(|| format!("{lock} was NOT safe."));
    let beyond = next.map(|next| match next.outcome() {
        Some(Outcome::TooFew) => {
            "A p99 needs more acquisitions: give a longer --duration, or a higher --rate.".to_owned()
        }
        Some(Outcome::Interrupted) | None => "The search ended early.".to_owned(),
        Some(_) => what_was_full(next),
    });
    let most = search.trials.iter().rfind(|trial| trial.kept_up());
    let slowly =
        most.filter(|most| passed.is_none_or(|passed| most.rate_per_s > passed.rate_per_s)).map(|most| {
            let doubt =
                most.runs.iter().any(|run| run.may_be_off_at(0.99)).then(|| format!(", which {MAY_BE_OFF}"));
            format!(
                "Without that bound, it grants at least {} per second, with a p99 of {} ms{}.",
                rate(most.rate_per_s),
                ms(typical(most, |run| run.acquire_us(0.99))),
                doubt.unwrap_or_default()
            )
        });
    [safety, Some(capacity(search)), beyond, slowly].into_iter().flatten().collect()
}

/// Names the limit that a rate has met, with the figures by which a reader can check that.
fn what_was_full(trial: &Trial<'_>) -> String {
    let machine = typical(trial, |run| run.usage.machine_share);
    let server = typical(trial, |run| Some(run.usage.busiest_server_cpu_s? / length_s(run)));
    let name = typical(trial, |run| {
        let share = run.parameters.skew.parse::<Skew>().ok()?.largest_share(run.parameters.keys);
        // Each hand-over keeps the name busy too.
        let busy_us = run.parameters.hold_us as f64 + run.round_trip_us.unwrap_or(0.0);
        Some(run.parameters.rate_per_s * share * busy_us / 1e6)
    });
    let queue =
        typical(trial, |run| Some(run.latency_us.perfect_queue.as_ref()?.p99? / run.bounds.max_p99_us?));
    // All of leasehold's clients in a process share one thread.
    let nodes = typical(trial, |run| Some(run.usage.client_cpu_s / length_s(run)));
    let is_full = |share: Option<f64>| share >= Some(FULL_SHARE);
    let cause = if trial.runs.iter().any(|run| Exit::of(run) == Exit::Unsafe) {
        "the lock was not safe"
    } else if is_full(name) || queue >= Some(QUEUE_SHARE_MAX) {
        "the names were full, so callers waited for each other; use more --keys, or a shorter --hold"
    } else if is_full(server) {
        "a server was full; divide the names among several sets"
    } else if trial.runs.iter().any(|run| run.was_busy()) {
        "this machine was busy with other work, so the servers may take more"
    } else if is_full(machine) || nodes >= Some(1.0) {
        "this machine was full, so the servers may take more"
    } else {
        "no processor and no name was full; look at the servers' disks, the network and late wake-ups"
    };
    let shares = [
        (machine, "this machine's processors"),
        (server, "the core of the busiest server"),
        (name, "the most popular name"),
    ];
    let shares =
        shares.into_iter().filter_map(|(share, what)| Some(format!("{what} {:.0} %", share? * 100.0)));
    format!("At {}/s, {cause}. In use: {}.", rate(trial.rate_per_s), shares.collect::<Vec<_>>().join(", "))
}

/// The median of the runs that have this figure.
fn typical(trial: &Trial<'_>, figure: fn(&Run) -> Option<f64>) -> Option<f64> {
    median(&trial.runs.iter().filter_map(|run| figure(run)).collect::<Vec<_>>())
}

/// Processor times include warm-up and cool-down.
fn length_s(run: &Run) -> f64 {
    (run.parameters.warm_up_ms + run.parameters.duration_ms + run.parameters.cool_down_ms) as f64 / 1e3
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates; never negative")]
pub(super) fn rate(per_s: f64) -> String {
    if per_s < 100.0 { text::rate(per_s) } else { whole(per_s.round() as u64) }
}
