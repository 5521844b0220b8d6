//! The summary of a run on a terminal. It ends with the verdicts, which stay in view.

use loadgen_record::text::{percent, whole, wrapped};
use loadgen_record::{Count, Doubt, Exit, Run, conclusion, verdicts};

use crate::summary::{
    ACQUIRE, INTERRUPTED, doubt_about_times, facts, failures, latencies, names, remarks, safety, stages,
    workload,
};
use crate::table::Table;

/// The facts that every summary has, if the run has them.
const BRIEF_FACTS: [&str; 6] = ["rate", "trace", "program", "round trip", "renewals", "releases"];
const SPEED_ONLY: &str = " Change the load as the line `safe` says. To measure only speed, begin the scenario with `speed_only = true`.";
const RED: u8 = 31;
const GREEN: u8 = 32;
const YELLOW: u8 = 33;

/// How to print a summary.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    /// Otherwise it has the main figures and all that went wrong, so that a calm run fits 80 by 24.
    pub verbose: bool,
    pub coloured: bool,
}

impl Style {
    pub fn summary(self, run: &Run) -> String {
        let (tables, facts) = if self.verbose {
            (vec![stages(run), failures(run), names(run), latencies(run), safety(run)], facts(run))
        } else {
            (brief_tables(run), brief_facts(run))
        };
        let tables = tables.iter().filter(|table| !table.rows.is_empty()).map(Table::narrow);
        let facts = facts.into_iter().map(|(name, value)| wrapped(&format!("{name}: {value}"), 2));
        let remarks = remarks(run).into_iter().chain(self.warnings(run)).map(|remark| wrapped(&remark, 2));
        let end = remarks.collect::<String>() + &self.verdicts(run);
        let parts: Vec<String> =
            [wrapped(&workload(run), 0)].into_iter().chain(tables).chain([facts.collect(), end]).collect();
        parts.join("\n").trim_end().to_owned()
    }

    /// Why the times may not be used.
    fn warnings(self, run: &Run) -> Vec<String> {
        let doubt = doubt_about_times(&[run]);
        let reasons = run.invalid_because.iter().cloned().chain(run.crowding());
        let reasons =
            reasons.filter(|_| self.verbose || doubt.is_none()).map(|reason| format!("Warning: {reason}"));
        let mut warnings: Vec<String> = reasons.chain(doubt.clone()).collect();
        warnings.extend((!run.complete).then(|| INTERRUPTED.to_owned()));
        warnings
    }

    /// The conclusion, and the three answers.
    fn verdicts(self, run: &Run) -> String {
        let verdicts = verdicts(run);
        let (colour, status) = match Exit::of(run) {
            Exit::Undecided => (YELLOW, " That is status 4."),
            Exit::NotShown if run.bounds.must_show_safety => (RED, SPEED_ONLY),
            Exit::Fine if Doubt::of(run).is_none() => (GREEN, ""),
            Exit::Fine => (YELLOW, ""),
            _ => (RED, ""),
        };
        let gap = if self.verbose { "\n\n" } else { "\n" };
        let lines = verdicts.map(|verdict| {
            let answer = verdict.answer();
            let line = wrapped(&format!("{:<7}{answer:<5}{}", verdict.question, verdict.reason), 12);
            let colour = verdict.passed.map_or(YELLOW, |passed| if passed { GREEN } else { RED });
            line.replacen(answer, &self.painted(answer, colour), 1)
        });
        self.painted(wrapped(&(conclusion(run) + status), 0).trim_end(), colour) + gap + &lines.concat()
    }

    fn painted(self, text: &str, colour: u8) -> String {
        if self.coloured { format!("\x1b[1;{colour}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

fn brief_tables(run: &Run) -> Vec<Table> {
    let (mut stages, mut names, mut latencies, mut safety) =
        (stages(run), names(run), latencies(run), safety(run));
    // The stages of a trace are not the user's.
    stages.rows.retain(|_| run.parameters.trace.is_empty() || !run.was_served());
    names.rows.retain(|row| row[2] != "0");
    latencies.rows.retain(|row| row[0] == ACQUIRE);
    safety.rows.retain(|row| row[1].starts_with(|digit| matches!(digit, '1'..='9')));
    vec![stages, failures(run), names, safety, latencies]
}

fn brief_facts(run: &Run) -> Vec<(&'static str, String)> {
    let mut facts = facts(run);
    facts.retain(|(name, _)| BRIEF_FACTS.contains(name));
    let Count { count, of, .. } = run.safety.exclusion_violations;
    let met = run.contention.met_a_holder.as_ref().and_then(|met| met.rate);
    let met =
        met.map(|share| ("contention", format!("{} of the acquisitions met a holder", percent(Some(share)))));
    let doubles = (of > 0)
        .then(|| ("double acquisitions", format!("{} of {}, warm-up included", whole(count), whole(of))));
    facts.splice(1..1, met.into_iter().chain(doubles));
    facts
}
