//! `loadgen compare`: prints runs or HDR files side by side, and checks them against rules.

use std::io::{stderr, stdout};
use std::path::{Path, PathBuf};

use clap::Args;
use loadgen_record::hdr::{HdrFile, read_percentiles};
use loadgen_record::text::Layout;
use loadgen_record::{Error, Exit, Run, is_peer, is_run, read_run, search};
use loadgen_report::comparison::{
    FileGroup, Group, Metric, Missed, Passed, Side, Threshold, Varied, answers, baseline, brief,
    check_same_workload, compare, csv, disturbed_files, doubt, estimate_note, file_notes, json, notes,
    opening, percentile_table, sentences,
};
use loadgen_report::{write_comparison, write_percentiles};

use super::options::SummaryArgs;
use super::report::FileArgs;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  loadgen compare before after                               two runs, or two folders of runs or suites
  loadgen compare before/* -- after/* --fail-if 'p99 > +10%' --fail-if 'granted < 99%'
  loadgen compare results/*-gc-pause-* --html locks.html     one group for each lock
  loadgen compare small large --vary nodes
  loadgen compare before.hlog after.hgrm --unit us,ms        HdrHistogram files of any tool

Two runs or folders are two groups, and so is one folder with exactly two runs. If both folders hold several \
locks, each lock is compared with itself. Anything else gives one group for each lock and load. If a lock has \
several groups, its first one is its baseline.

A difference is the median of the ratios of all pairs of runs (the Hodges-Lehmann estimate). It can differ \
from the ratio of the two medians in the table, because it uses all runs. It is blank if the figure reads \
'refused', or if most of the baseline's runs granted too few requests. Lower --rate then.

A rank test judges each difference. It uses the runs in which the figure has no *, or all runs if five in each \
group took turns. A difference is:
  shown      if it is significant, even after a correction for testing several figures
  likely     if it is significant when this figure is tested alone
  untested   if a group has only one run without a *
  noise      if the runs within a group differ as much as the groups do
  undecided  if all runs of a group have a * and too few took turns, or the send lag may explain it

Each group needs five runs for 'shown'. If a difference exceeds a rule's bound, the first three kinds fail the \
rule, noise passes, and undecided exits with 4. JSON and CSV call likely and untested differences undecided.

The charts over time count each acquisition in the second in which it was due, so they show no throughput. \
`loadgen report --help` explains HDR files.

Each rule prints a line with its outcome; with --json or --csv, to standard error. \
A change that is smaller than the spread of the runs is noise, and fails nothing. Status 4 means that a rule is \
undecided, because runs were disturbed, too short, unserved, incomplete or unsafe. For violations and lost leases, a whole \
number is a count: 'lost > 0'.

Figures: granted exclusion_violations stale_holder_overlaps stale_writes stale_writes_accepted done_twice lost kept_lost renewed \
contention p50 p90 p99 p999 perfect_p99 rate retries handoff_p50 renewal_peak renewal_burst client_cpu server_cpu \
grant_cpu round_trip, and any percentile, such as p95 or p99.99
")]
pub(crate) struct CompareArgs {
    /// Runs, .hlog or .hgrm files, or folders to search for them
    #[arg(required = true, value_name = "RUN")]
    pub(super) runs: Vec<PathBuf>,
    /// Those to compare them with; `--` alone means the same
    #[arg(long, value_name = "RUN", num_args = 1..)]
    pub(super) against: Vec<PathBuf>,
    /// Write a page with charts into this file
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
    /// Print JSON instead of the table
    #[arg(long)]
    json: bool,
    /// Print comma-separated values instead of the table
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Exit with 2 if this is true of any group but the first, which is the baseline. 'p99 > +10%' compares with the
    /// baseline, 'p99 > 12ms' with a value. A value also judges a single group, and each tag of a single file
    ///
    /// A run has failed if it granted too few requests, was not safe, or did not finish its load. An unfinished run is ignored if
    /// its group has five complete runs. A rule about a count looks only at that count.
    ///
    /// A group with a failed run cannot pass a rule that compares its times, rate or retries with the baseline. The status is 2
    /// if the difference exceeds both the bound and the noise, and otherwise 4. If the baseline has a failed run, a difference
    /// within the noise is undecided, even if the figure did not rise at all.
    ///
    /// Five runs in each group decide on any machine, even if all have a *. The groups must have taken turns, and no run may
    /// have failed. If the send lag could explain a difference, the rule is undecided: add five more runs to each group. A
    /// slowdown that is smaller than the machine's variation can count as noise, and pass.
    #[arg(long, value_name = "RULE")]
    pub(super) fail_if: Vec<Threshold>,
    /// Compare runs that differ in these options of the load, such as nodes or rate
    #[arg(long, value_name = "OPTION", value_delimiter = ',')]
    vary: Vec<Varied>,
    #[command(flatten)]
    summary: SummaryArgs,
    #[command(flatten)]
    files: FileArgs,
}

pub(super) fn run(args: &CompareArgs) -> Result<Exit, Error> {
    let (a, b) = match (args.runs.as_slice(), args.against.as_slice()) {
        ([_, _], []) => args.runs.split_at(1),
        both => both,
    };
    // Programs find their groups by the names A and B.
    let names = side_names(a, b).filter(|_| !args.json && !args.csv);
    let (a, b) = (search(a)?, search(b)?);
    let paths = [a.as_slice(), &b].concat();
    if paths.iter().all(|path| is_run(path)) && !args.files.wants_histograms() {
        compare_runs(args, &paths, a.len(), names.as_ref())
    } else {
        compare_files(args, &paths, a.len())
    }
}

/// The shortest ends of the sides' folders that tell them apart. `None` if there are no such folders.
fn side_names(a: &[PathBuf], b: &[PathBuf]) -> Option<[String; 2]> {
    let folder = |paths: &[PathBuf]| {
        let paths: Vec<PathBuf> = paths.iter().map(std::path::absolute).collect::<Result<_, _>>().ok()?;
        let is_shared = |folder: &&Path| folder.is_dir() && paths.iter().all(|path| path.starts_with(folder));
        let parts = paths.first()?.ancestors().find(is_shared)?.iter().skip(1);
        Some(parts.map(|part| part.to_string_lossy().replace(char::is_control, "?")).collect::<Vec<_>>())
    };
    let folders = [folder(a)?, folder(b)?];
    let end =
        |count: usize| folders.each_ref().map(|parts| parts[parts.len().saturating_sub(count)..].join("/"));
    (1..=folders[0].len().min(folders[1].len())).map(end).find(|[a, b]| a != b)
}

/// The paths from `split` on are the second side. Without any, each lock and load is a side.
fn compare_runs(
    args: &CompareArgs,
    paths: &[PathBuf],
    split: usize,
    names: Option<&[String; 2]>,
) -> Result<Exit, Error> {
    let further = args.further_percentiles();
    let quantiles: Vec<f64> = further.iter().filter_map(Metric::quantile).collect();
    let mut runs = paths.iter().map(|path| read_run(path)).collect::<Result<Vec<Run>, _>>()?;
    check_same_workload(&runs.iter().collect::<Vec<_>>(), &args.vary)?;
    for (path, run) in paths.iter().zip(&mut runs).filter(|_| !quantiles.is_empty()) {
        read_percentiles(path, run, &quantiles)?;
    }
    let groups = match runs.split_at(split) {
        ([first, second], []) => Group::sides([first], [second], None)?,
        (all, []) => Group::by_lock_and_load(all),
        (a, b) => Group::sides(args.with_partners(a, b), b, names)?,
    };
    let is_only_group = groups.len() < 2;
    let unmerged = runs.iter().any(|run| run.shard.is_some()).then(|| {
        Missed::Unknown(
            "a shard sees only its own holders; run `loadgen merge`, and compare its result".to_owned(),
        )
    });
    if is_only_group && unmerged.is_none() && args.needs_baseline() {
        return Err("there is only one group of runs; name the runs to compare it with after --".into());
    }
    // The first group of a lock that has several is their baseline.
    let checks = args.checks(&groups, |at| !is_only_group && (at == 0 || !is_alone(&groups, &groups[at])));
    let metrics = [&Metric::ALL[..], &further].concat();
    let layout = Layout::of(&stdout());
    let text = if args.summary.verbose {
        format!("{}\n{}", layout.lines(opening(&groups)), compare(&groups, layout))
    } else {
        brief(&groups, &args.fail_if.iter().map(|rule| *rule.metric()).collect::<Vec<_>>(), layout)
    };
    let findings = args.print(&groups, &checks, &metrics, &notes(&groups), &text, unmerged);
    if let Some(html) = &args.html {
        write_comparison(paths, &groups, html)?;
    }
    Ok(args.conclude(&findings))
}

/// The paths from `split` on are the second side. Without any, each file is a side.
fn compare_files(args: &CompareArgs, paths: &[PathBuf], split: usize) -> Result<Exit, Error> {
    let metrics = [Metric::of_files(), args.further_percentiles()].concat();
    let is_unknown = |rule: &&Threshold| metrics.iter().all(|metric| metric.name != rule.metric().name);
    if let Some(rule) = args.fail_if.iter().find(is_unknown) {
        return Err(
            format!("the rule '{rule}' needs the folders of runs; HDR files tell only percentiles").into()
        );
    }
    let [a, b] = args.files.read(paths, split)?;
    let sides: Vec<&[HdrFile]> = if b.is_empty() { a.chunks(1).collect() } else { vec![&a, &b] };
    let groups = FileGroup::by_tag(&sides, !args.json && !args.csv);
    if groups.len() < 2 && args.needs_baseline() {
        return Err("there is only one histogram; name another to compare it with, give a rule with a fixed bound, or \
                    use `loadgen report`"
            .into());
    }
    let alone: Vec<&str> = groups.iter().filter(|group| is_alone(&groups, *group)).map(Side::name).collect();
    // Otherwise, a tag of the baseline would be judged against another one of it.
    if alone.len() == groups.len() && (2..groups.len()).contains(&sides.len()) {
        return Err(
            format!("no tag is on both sides: {}; choose with --tag ONE,OTHER", alone.join(", ")).into()
        );
    }
    // A single side is no baseline, so a fixed bound judges each of its tags.
    let checks = answerable(args.checks(&groups, |at| sides.len() > 1 && groups[at].is_baseline))?;
    let unmatched = (1..groups.len())
        .contains(&alone.len())
        .then(|| format!("Not compared, because no other side has the tag: {}.", alone.join(", ")));
    let table = percentile_table(&groups, true, false);
    let disturbed = disturbed_files(&[a.as_slice(), &b].concat());
    let notes: Vec<String> =
        disturbed.into_iter().chain(file_notes(&groups, &table)).chain(unmatched.clone()).collect();
    let remarks = [sentences(&groups), notes.clone()].concat();
    let text = if args.summary.verbose {
        files_as_text(&groups, true, remarks.clone())
    } else {
        brief_files(&groups, unmatched)
    };
    let findings = args.print(&groups, &checks, &metrics, &notes, &text, None);
    if let Some(html) = &args.html {
        write_percentiles(&groups, &table, &remarks, doubt(&groups, table.has_mark()), html)?;
    }
    Ok(args.conclude(&findings))
}

/// Of loadgen's own logs, which have a tag for each phase, this shows only the acquisitions.
fn brief_files(groups: &[FileGroup<'_>], unmatched: Option<String>) -> String {
    let acquisitions = groups.iter().take_while(|group| group.is_acquisitions()).count();
    let shown = if acquisitions > 1 { &groups[..acquisitions] } else { groups };
    let others = (shown.len() < groups.len()).then(|| "--verbose shows the other phases too.".to_owned());
    let notes = file_notes(shown, &percentile_table(shown, false, false));
    let estimate = estimate_note(shown, &Metric::of_files());
    files_as_text(shown, false, notes.into_iter().chain(estimate).chain(unmatched).chain(others).collect())
}

fn files_as_text(groups: &[FileGroup<'_>], verbose: bool, mut remarks: Vec<String>) -> String {
    let (layout, table) = (Layout::of(&stdout()), percentile_table(groups, true, verbose));
    remarks.extend(doubt(groups, table.has_mark()));
    format!("{}\n{}{}", layout.lines(answers(groups)), table.laid_out(layout), layout.lines(remarks))
}

fn is_alone<S: Side>(sides: &[S], side: &S) -> bool {
    sides.iter().filter(|other| other.subject() == side.subject()).count() == 1
}

/// One rule, applied to one side.
struct Check<'a, S> {
    rule: &'a Threshold,
    /// The side itself if it has none. The rule then needs none.
    baseline: &'a S,
    side: &'a S,
}

/// Drops the rule `granted` for a log's other phases. Fails if a file cannot answer it at all.
fn answerable<'a, 'b>(
    mut checks: Vec<Check<'a, FileGroup<'b>>>,
) -> Result<Vec<Check<'a, FileGroup<'b>>>, Error> {
    let is_granted = |rule: &Threshold| rule.metric().name == Metric::GRANTED.name;
    for Check { rule, baseline, side } in checks.iter().filter(|check| is_granted(check.rule)) {
        let asked = [Some(side), rule.needs_baseline().then_some(baseline)];
        if let Some(file) = asked.into_iter().flatten().find_map(|group| group.file_without_refusals()) {
            return Err(format!(
                "the rule '{rule}' cannot be judged: {file} does not tell how many requests failed. Only the \
                 acquisitions of loadgen's own runs do"
            )
            .into());
        }
    }
    checks.retain(|check| !is_granted(check.rule) || check.side.pooled(&Metric::GRANTED).is_some());
    Ok(checks)
}

/// What decides the exit status.
struct Findings {
    /// The outcome of each check of a rule, in order.
    outcomes: Vec<Result<Passed, Missed>>,
    unmerged: Option<Missed>,
}

impl Findings {
    fn missed(&self) -> impl Iterator<Item = &Missed> {
        self.outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).chain(&self.unmerged)
    }
}

impl CompareArgs {
    /// Whether there is nothing to do with a single group.
    fn needs_baseline(&self) -> bool {
        self.fail_if.is_empty() || self.fail_if.iter().any(Threshold::needs_baseline)
    }

    /// The baseline's runs, without those of a peer that the other side no longer runs, as in the demo of an older
    /// version. It says which those are.
    fn with_partners<'a>(&self, baseline: &'a [Run], other: &[Run]) -> Vec<&'a Run> {
        let has_partner = |run: &Run| other.iter().any(|other| other.lock == run.lock);
        let is_left_out =
            |run: &Run| is_peer(&run.lock) && !has_partner(run) && baseline.iter().any(has_partner);
        let (left_out, kept): (Vec<&Run>, _) = baseline.iter().partition(|run| is_left_out(run));
        for group in Group::by_lock(left_out) {
            self.tell(&format!("not compared: only the baseline has runs of {}", group.name()));
        }
        kept
    }

    /// The percentiles in the rules that a comparison does not show anyway.
    fn further_percentiles(&self) -> Vec<Metric> {
        let mut further: Vec<Metric> = Vec::new();
        for metric in self.fail_if.iter().map(Threshold::metric) {
            if Metric::ALL.iter().chain(&further).all(|known| known.name != metric.name) {
                further.push(*metric);
            }
        }
        further
    }

    /// Each rule for each side that has a baseline. Fixed bounds also judge a side that neither has one nor is one.
    fn checks<'a, S: Side>(
        &'a self,
        sides: &'a [S],
        is_baseline: impl Fn(usize) -> bool,
    ) -> Vec<Check<'a, S>> {
        let mut checks = Vec::new();
        for (at, side) in sides.iter().enumerate() {
            let first = baseline(sides, at);
            let applies = |rule: &&Threshold| first.is_some() || !(rule.needs_baseline() || is_baseline(at));
            let rules = self.fail_if.iter().filter(applies);
            checks.extend(rules.map(|rule| Check { rule, baseline: first.unwrap_or(side), side }));
        }
        checks
    }

    /// Makes the checks, and prints the comparison in the form that was asked for. `text` is the form for people.
    fn print<S: Side>(
        &self,
        sides: &[S],
        checks: &[Check<'_, S>],
        metrics: &[Metric],
        notes: &[String],
        text: &str,
        unmerged: Option<Missed>,
    ) -> Findings {
        let checked = checks.iter().map(|check| check.rule.check(check.baseline, check.side));
        let findings = Findings { outcomes: checked.collect(), unmerged };
        if self.json {
            let doubts =
                findings.outcomes.iter().flatten().filter(|passed| matches!(passed, Passed::AsNoise(_)));
            let notes: Vec<String> = notes.iter().cloned().chain(doubts.map(Passed::to_string)).collect();
            let missed: Vec<String> = findings.missed().map(Missed::to_string).collect();
            say!("{:#}", json(sides, metrics, &notes, &missed));
        } else if self.csv {
            say!("{}", csv(sides, metrics));
        } else {
            say!("{}", text.trim_end());
        }
        let is_unused = |rule: &&Threshold| checks.iter().all(|check| !std::ptr::eq(check.rule, *rule));
        for rule in self.fail_if.iter().filter(is_unused) {
            self.tell(&format!("not checked: {rule}: it applies to no side"));
        }
        // Who names a single folder has chosen no baseline, and may expect a fixed bound to judge all that is in it.
        let is_unchecked = |side: &&S| checks.iter().all(|check| !std::ptr::eq(check.side, *side));
        let spared = sides.first().filter(is_unchecked).filter(|_| self.runs.len() + self.against.len() == 1);
        for (rule, side) in
            self.fail_if.iter().filter(|rule| !rule.needs_baseline()).zip(spared.into_iter().cycle())
        {
            self.tell(&format!(
                "not checked: {rule}: {} is the baseline; name it alone to check it",
                side.name()
            ));
        }
        findings
    }

    /// Ends with what the rules found.
    fn conclude(&self, findings: &Findings) -> Exit {
        self.html.iter().for_each(|html| log!("charts: {}", html.display()));
        for outcome in &findings.outcomes {
            self.tell(&outcome.as_ref().map_or_else(Missed::to_string, Passed::to_string));
        }
        findings.unmerged.iter().for_each(|why| log!("{}", Layout::of(&stderr()).line(&why.to_string())));
        // A rule that has failed is certain, whatever is unknown about the others.
        match findings.missed().min() {
            None => Exit::Fine,
            Some(Missed::Failed(_)) => Exit::Missed,
            Some(Missed::Unknown(_)) => Exit::Undecided,
        }
    }

    /// Prints the line of a rule below the table, or to standard error if a program reads the output.
    fn tell(&self, line: &str) {
        if self.json || self.csv {
            log!("{}", Layout::of(&stderr()).line(line));
        } else {
            say!("{}", Layout::of(&stdout()).line(line));
        }
    }
}
