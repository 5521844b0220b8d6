use std::path::Path;

use loadgen_engine::checker::{Checker, Machines};
use loadgen_record::text::Layout;
use loadgen_record::{Count, Latency, Run, read_run};
use loadgen_report::{Axis, Sweep};

use super::answer::{answer, text};
use super::search::{Outcome, Search};
use super::turns::Turns;

/// A run on a quiet machine, with a bound of 12 ms on this p99.
fn quiet(rate_per_s: f64, p99_ms: f64) -> Run {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../verify/released/e3ac7e3/data/run");
    let mut run = read_run(&folder).unwrap();
    run.lock = "quorum".to_owned();
    run.safety = Checker::new(Machines::ONE).finish().safety;
    (run.valid, run.invalid_because, run.invalid_codes) = (true, Vec::new(), Some(Vec::new()));
    (run.attempted, run.granted) = (1_000, 1_000);
    (run.parameters.rate_per_s, run.offered_per_s, run.achieved_per_s) = (rate_per_s, rate_per_s, rate_per_s);
    (run.parameters.keys, run.parameters.skew, run.parameters.hold_us) =
        (100_000, "uniform".to_owned(), 2_000);
    (run.parameters.warm_up_ms, run.parameters.duration_ms, run.parameters.cool_down_ms) = (0, 10_000, 0);
    run.usage.client_cpu_s = 1.0;
    run.bounds.max_p99_us = Some(12e3);
    run.latency_us.acquire.p99 = Some(p99_ms * 1e3);
    run.latency_us.send_lag = Some(Latency { p99: Some(100.0), ..Latency::default() });
    run
}

/// The same beside other programs. The lock grants 3,000 a second at most.
fn busy(rate_per_s: f64, p99_ms: f64) -> Run {
    let mut run = quiet(rate_per_s, p99_ms);
    run.usage.others_share = Some(0.6);
    run.achieved_per_s = rate_per_s.min(3_000.0);
    run
}

/// All runs of a search from 250 a second.
fn searched(mut run_at: impl FnMut(f64) -> Run) -> Vec<Run> {
    let mut runs = vec![run_at(250.0)];
    while let Some(rate_per_s) = Search::of(&runs).next_rate() {
        runs.push(run_at(rate_per_s));
    }
    runs
}

fn rates(runs: &[Run]) -> Vec<f64> {
    runs.iter().map(|run| run.parameters.rate_per_s).collect()
}

fn said(runs: &[Run]) -> String {
    answer(&Search::of(runs)).join(" ")
}

/// The p99 of a lock that sustains 700 a second, and the rates that a search tries then.
fn p99_ms(rate_per_s: f64) -> f64 {
    if rate_per_s <= 700.0 { 1.0 } else { 13.0 }
}
const RATES: [f64; 7] = [250.0, 500.0, 1_000.0, 750.0, 625.0, 688.0, 719.0];

#[test]
fn two_runs_that_agree_decide() {
    let runs = searched(|rate| quiet(rate, p99_ms(rate)));
    assert_eq!(rates(&runs), RATES.map(|rate| [rate; 2]).concat());
    let expected = "leasehold sustains 688 acquisitions per second with p99 up to 12 ms, to within 5 %.";
    assert!(said(&runs).starts_with(expected) && Search::of(&runs).has_answer(), "{}", said(&runs));
}

#[test]
fn one_run_of_three_decides_nothing() {
    for first in [|rate| quiet(rate, 14.0 - p99_ms(rate)), |rate| busy(rate, 50.0)] {
        let mut count = 0;
        let runs = searched(|rate| {
            count += 1;
            if count % 3 == 1 { first(rate) } else { quiet(rate, p99_ms(rate)) }
        });
        assert_eq!(rates(&runs), RATES.map(|rate| [rate; 3]).concat());
        assert!(said(&runs).contains("sustains 688"), "{}", said(&runs));
        assert!(text(&Search::of(&runs), Layout::File).contains("Two of three runs decide"));
    }
}

#[test]
fn a_busy_machine_passes_rates_and_limits_none() {
    let runs = searched(|rate| busy(rate, p99_ms(rate)));
    let shown = text(&Search::of(&runs), Layout::File);
    assert!(shown.contains("sustains at least 625 ") && shown.contains("this machine was busy"), "{shown}");
    assert!(shown.contains("other processes used up to 60.00 %") && !shown.contains("missed"), "{shown}");
    // A disturbance at one rate does not hide the higher ones.
    let runs =
        searched(|rate| if rate == 500.0 { busy(rate, 50.0) } else { quiet(rate, p99_ms(rate / 2.0)) });
    assert!(said(&runs).contains("sustains 1,380 "), "{}", said(&runs));
}

#[test]
fn a_machine_that_hides_the_bound_at_every_rate_is_overloaded_only_once() {
    assert_eq!(rates(&searched(|rate| busy(rate, 50.0))), [250.0; 2]);
    let mut first = Some(12_000.0);
    let runs = searched(|rate| busy(first.take().unwrap_or(rate), 50.0));
    assert_eq!(rates(&runs), [12_000.0, 3_000.0, 3_000.0, 750.0, 750.0, 187.5, 187.5]);
    assert!(said(&runs).contains("at least 3,000 per second, with a p99 of 50.00 ms"), "{}", said(&runs));
    assert!(!Search::of(&runs).has_answer());
    let shown = text(&Search::of(&runs), Layout::Terminal);
    assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
}

#[test]
fn a_bound_that_no_rate_meets_ends_the_search() {
    let runs = searched(|rate| quiet(rate, 50.0));
    assert_eq!(rates(&runs).last(), Some(&(250.0 / 32.0)));
    assert!(said(&runs).contains("sustains none of these rates") && Search::of(&runs).has_answer());
}

#[test]
fn a_lock_that_is_not_safe_has_no_capacity_on_any_machine() {
    let runs = searched(|rate| {
        let mut run = busy(rate, 1.0);
        run.safety.exclusion_violations = Count::new(1, 1_000);
        run
    });
    assert!(said(&runs).starts_with("leasehold was NOT safe.") && !said(&runs).contains("at least"));
}

#[test]
fn an_interruption_or_too_few_samples_end_the_search() {
    let runs = searched(|rate| Run { complete: rate < 500.0, ..quiet(rate, 1.0) });
    assert_eq!(rates(&runs), [250.0, 250.0, 500.0]);
    assert!(
        said(&runs).contains("at least 250 ") && said(&runs).ends_with("ended early."),
        "{}",
        said(&runs)
    );
    let mut few = [busy(250.0, 1.0)];
    few[0].latency_us.acquire.p99 = None;
    assert_eq!((Outcome::of(&few[0]), Search::of(&few).next_rate()), (Outcome::TooFew, None));
    assert!(
        said(&few).contains("--duration")
            && !Search::of(&few).has_answer()
            && !Search::of(&runs).has_answer()
    );
}

#[test]
fn the_answer_names_what_was_full() {
    let full = |change: fn(&mut Run)| {
        said(&searched(|rate| {
            let mut run = quiet(rate, p99_ms(rate));
            change(&mut run);
            run
        }))
    };
    assert!(full(|run| run.usage.machine_share = Some(0.9)).contains("At 719/s, this machine was full"));
    assert!(full(|run| run.usage.busiest_server_cpu_s = Some(9.0)).contains("a server was full"));
    assert!(full(|run| run.parameters.keys = 2).contains("the names were full"));
    assert!(full(|_| {}).contains("no processor and no name was full"));
}

/// The text of a search by turns from 250 a second, and whether it has an answer. `limit` gets the position of the lock,
/// and the number of the run.
fn by_turns(limit_per_s: impl Fn(usize, usize) -> f64) -> (String, bool) {
    let (mut runs, mut next) = (Vec::new(), vec![(0, 250.0), (1, 250.0)]);
    while !next.is_empty() {
        for (at, rate) in next {
            let p99_ms = if rate <= limit_per_s(at, runs.len()) { 1.0 } else { 50.0 };
            runs.push(Run { lock: ["quorum", "setnx"][at].to_owned(), ..quiet(rate, p99_ms) });
        }
        next = Turns::of(&runs, 2).next_turn();
    }
    assert!(!Sweep::new(Axis::Rate, &runs).svg().contains("points are missing"));
    let text = Turns::of(&runs, 2).text(Layout::File);
    if let Some(named) = text
        .split_once("leasehold sustains ")
        .and_then(|(_, rest)| rest.lines().next()?.split_once(" a second"))
    {
        let rate: f64 = named.0.replace(',', "").parse().unwrap();
        let at_it = runs.iter().rev().filter(|run| run.lock == "quorum" && run.parameters.rate_per_s == rate);
        assert!(at_it.take(3).filter(|run| Outcome::of(run) == Outcome::Passed).count() >= 2, "{text}");
    }
    (text, Turns::of(&runs, 2).has_answer())
}

#[test]
fn locks_that_take_turns_keep_their_ratio_on_a_host_that_drifts_or_stalls() {
    let hosts: [fn(usize) -> f64; 3] =
        [|_| 1.0, |run| 1.0 - run as f64 / 100.0, |run| if [3, 7].contains(&run) { 0.01 } else { 1.0 }];
    for speed in hosts {
        let (text, has_answer) = by_turns(|lock, run| [3_000.0, 9_000.0][lock] * speed(run));
        let named = text.split_once(" times as many as leasehold").unwrap_or_else(|| panic!("{text}"));
        let ratio = named.0.rsplit(' ').next().unwrap();
        assert!(has_answer && (2.7..3.3).contains(&ratio.parse::<f64>().unwrap()), "{text}");
    }
}

#[test]
fn turns_end_even_if_a_lock_passes_no_rate_or_every_rate() {
    let (text, has_answer) = by_turns(|lock, _| [0.0, 900.0][lock]);
    assert!(
        has_answer && text.contains("leasehold sustains none") && text.contains("DEL sustains 8"),
        "{text}"
    );
    let (text, has_answer) = by_turns(|lock, _| [f64::INFINITY, 900.0][lock]);
    assert!(!has_answer && text.contains("leasehold is undecided"), "{text}");
}

#[test]
fn a_search_that_is_still_falling_names_no_rate() {
    // The host slows down almost as fast as the search falls, so no rate passes twice.
    let (text, has_answer) = by_turns(|lock, run| [9_000.0 * 0.97_f64.powf(run as f64), 900.0][lock]);
    assert!(!has_answer && text.contains("leasehold is undecided: the search settled on no rate"), "{text}");
}
