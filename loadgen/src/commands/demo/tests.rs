//! The demo's claims follow from what it counted.

use std::path::Path;

use clap::Parser as _;
use loadgen_engine::checker::{Checker, Machines};
use loadgen_engine::locks::{Driver, LEASEHOLD, REDIS_PLAIN};
use loadgen_record::text::Layout;
use loadgen_record::{Aim, Count, GrantPause, Latency, Outage, OutageKind, Run, Server, read_run};

use super::acts::Act;
use super::balance::Balance;
use super::plans;
use crate::commands::{Cli, Command};

/// The runs of all acts, by turns, in which the locks differ only in their servers.
struct Runs(Driver, [Vec<Run>; 5]);

impl Runs {
    fn against(rival: Driver) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../verify/released/e3ac7e3/data/run");
        let like = read_run(&folder).unwrap();
        let run = |act: Act, at: u32| {
            let (lock, servers) = [(rival, 1), (LEASEHOLD, 3)][at as usize % 2];
            let mut run = Run {
                valid: true,
                invalid_because: Vec::new(),
                attempted: 1_000,
                granted: 1_000,
                ..like.clone()
            };
            (run.lock, run.started) = (lock.id.to_owned(), format!("2027-01-01T00:00:{at:02}Z"));
            run.safety = Checker::new(Machines::ONE).finish().safety;
            (run.safety.exposure, run.safety.stale_holder_overlaps) =
                (Count::new(100, 1_000), Count::new(1, 1_000));
            (run.servers, run.offered_per_s) = (Some(vec![Server::default(); servers]), 100.0);
            (run.usage.server_cpu_s, run.contention.met_a_holder) = (Some(0.5), Some(Count::new(9, 1_000)));
            run.latency_us.acquire = Latency { p50: Some(300.0), p99: Some(9e3), ..Latency::default() };
            (run.parameters.aim, run.parameters.hold_us, run.bounds.min_granted) = (Some(Aim::Load), 1, 0.99);
            run.parameters.faults.truncate(usize::from(act != Act::Calm));
            run.parameters
                .faults
                .iter_mut()
                .for_each(|fault| (fault.fault, fault.at_ms) = ("pause-node".to_owned(), 1_000));
            run
        };
        Self(rival, Act::ALL.map(|act| (0..2 * act.turns(REDIS_PLAIN)).map(|at| run(act, at)).collect()))
    }

    /// Changes the runs of the other lock (0), or of leasehold (1). `change` also gets the turn.
    fn with(mut self, act: Act, side: usize, change: impl Fn(&mut Run, f64)) -> Self {
        self.1[act as usize]
            .iter_mut()
            .skip(side)
            .step_by(2)
            .zip(0..)
            .for_each(|(run, turn)| change(run, turn.into()));
        self
    }

    fn balance(&self) -> Balance {
        Balance::of(self.0, self.1.each_ref().map(Vec::as_slice))
    }

    /// The heading above the row whose name has these words, and its cells.
    fn found(&self, words: &str) -> String {
        let rows = self.balance().table(Layout::File).rows;
        let at =
            rows.iter().position(|row| row[0].contains(words)).unwrap_or_else(|| panic!("{words}: {rows:?}"));
        let heading = rows[..at].iter().rfind(|row| row[1].is_empty()).unwrap();
        format!("{}: {}, {}", heading[0], rows[at][1], rows[at][2])
    }
}

fn plain() -> Runs {
    Runs::against(REDIS_PLAIN)
}

fn doubles(run: &mut Run, _: f64) {
    (run.safety.exclusion_violations, run.safety.done_twice) =
        (Count::new(9, 1_000), Some(Count::new(9, 1_000)));
}

/// Grants pause from the first second on, while all servers are out for this cause.
fn pause(length_ms: u64, is_over: bool, kind: OutageKind, cause: &str) -> impl Fn(&mut Run, f64) {
    move |run, _| {
        let (start_ms, end_ms) = (1_000, 1_000 + length_ms);
        run.grant_pauses = Some(vec![GrantPause { start_ms, end_ms, is_over }]);
        for server in run.servers.iter_mut().flatten() {
            server.outages.push(Outage { kind, start_ms, end_ms, cause: cause.to_owned() });
        }
    }
}

#[test]
fn the_counts_decide_what_is_a_gain_and_what_is_a_price() {
    let row = "server crashes: double acquisitions";
    let gain = plain().with(Act::Crash, 0, doubles);
    assert_eq!(gain.found(row), "What you gain: 9, 0");
    assert_eq!(gain.balance().sentences()[0], "What you gain: no double acquisitions after a crash.");
    assert_eq!(plain().with(Act::Crash, 1, doubles).found(row), "What you pay: 0, 9");
    assert_eq!(plain().found(row), "No difference found: 0, 0");
    assert_eq!(plain().with(Act::PatchNight, 1, doubles).found("patch night: double"), "What you pay: 0, 9");
    let [gain, pay, _] = plain().balance().sentences();
    assert!(
        gain.starts_with("What you gain: little") && pay.starts_with("What you pay: 2 more servers"),
        "{gain} {pay}"
    );
}

#[test]
fn a_fault_that_missed_gives_no_zero() {
    let late = |run: &mut Run, _| run.faults_off_plan = Some("a restart took 2.1 s".to_owned());
    let runs = plain().with(Act::Crash, 0, doubles).with(Act::Crash, 1, late);
    assert_eq!(runs.found("double acquisitions"), "Could not tell: 9, fault missed");
    assert!(runs.balance().sentences()[1].contains("could not tell about double acquisitions after a crash"));
    let alone = |run: &mut Run, _| run.safety.stale_holder_overlaps = Count::new(0, 1_000);
    let runs = plain().with(Act::PausedHolder, 0, alone).with(Act::PausedHolder, 1, alone);
    assert_eq!(runs.found("done twice"), "Could not tell: 0, 0");
}

#[test]
fn an_added_lease_is_no_gain_of_the_load() {
    let added = |run: &mut Run, _| run.parameters.aim = Some(Aim::AddedLease);
    let runs = plain().with(Act::Crash, 0, doubles).with(Act::Crash, 0, added).with(Act::Crash, 1, added);
    assert_eq!(
        runs.found("double acquisitions\n  (added lease; your load has none)"),
        "Not with this load: 9, 0"
    );
    assert!(runs.balance().sentences()[0].starts_with("What you gain: little"));
}

#[test]
fn an_outage_is_its_longest_pause_with_its_cause() {
    let down = |length_ms, is_over| pause(length_ms, is_over, OutageKind::NoAnswer, Outage::BROKEN);
    let runs = plain().with(Act::Crash, 0, down(1_500, false)).with(Act::PatchNight, 0, down(1_100, true));
    assert_eq!(runs.found("stays down"), "What you gain: no grants until the server is back, no pause");
    assert_eq!(runs.found("patch night"), "What you gain: pause of 1.1 s, no pause");
    let runs =
        runs.with(Act::PatchNight, 1, pause(9_000, true, OutageKind::NoVote, "in quarantine: restarted"));
    assert_eq!(runs.found("patch night"), "What you pay: pause of 1.1 s, pause of 9 s (quarantine)");
    let stall = GrantPause { start_ms: 0, end_ms: 700, is_over: true };
    let runs = plain().with(Act::PatchNight, 0, |run, _| run.grant_pauses = Some(vec![stall]));
    assert_eq!(runs.found("patch night"), "Could not tell: pause of 700 ms (cause unknown), no pause");
}

#[test]
fn a_paused_waiter_is_a_price_only_if_the_load_has_waiters() {
    assert_eq!(plain().found("waiter"), "Could not tell: no pause, no pause");
    let blocked = GrantPause { start_ms: 1_000, end_ms: 2_000, is_over: true };
    let runs = plain()
        .with(Act::PausedWaiter, 1, |run, turn| run.grant_pauses = (turn > 0.0).then(|| vec![blocked]));
    assert_eq!(runs.found("waiter"), "What you pay: no pause, pause of 1 s");
    let runs = runs.with(Act::Calm, 1, |run, _| run.contention.met_a_holder = Some(Count::new(0, 1_000)));
    assert_eq!(runs.found("waiter"), "Not with this load: no pause, pause of 1 s");
}

#[test]
fn a_time_counts_only_if_compare_calls_its_difference_shown() {
    let waits = |p50_us: f64, p99_us: f64| {
        move |run: &mut Run, turn: f64| {
            (run.latency_us.acquire.p50, run.latency_us.acquire.p99) =
                (Some(p50_us + turn), Some(p99_us + 1e4 * turn));
        }
    };
    let runs = |rival, ours_us| {
        Runs::against(rival).with(Act::Calm, 0, waits(300.0, 90e3)).with(Act::Calm, 1, waits(600.0, ours_us))
    };
    assert_eq!(runs(REDIS_PLAIN, 20e3).found("p99"), "What you gain: 110 ms, 40 ms");
    assert_eq!(runs(REDIS_PLAIN, 20e3).found("median"), "What you pay: 302 us, 602 us");
    assert_eq!(runs(REDIS_PLAIN, 85e3).found("p99"), "No difference found: 110 ms, 105 ms");
    let busy = runs(REDIS_PLAIN, 20e3).with(Act::Calm, 1, |run, _| run.usage.others_share = Some(0.9));
    assert_eq!(busy.found("p99"), "Could not tell: 110 ms, 40 ms*");
    let adapter = runs("mine=exec:true".parse().unwrap(), 20e3);
    assert_eq!(adapter.found("p99"), "An adapter's times, not compared: 110 ms, 40 ms");
}

#[test]
fn refusals_that_a_busy_machine_may_explain_are_no_price() {
    let runs = plain().with(Act::Calm, 1, |run, _| run.granted = 950);
    assert_eq!(runs.found("requests granted"), "What you pay: 100 %, 95.00 %");
    let busy = runs.with(Act::Calm, 1, |run, _| run.usage.others_share = Some(0.9));
    assert!(busy.found("requests granted").starts_with("Could not tell"));
}

#[test]
fn the_built_in_loads_have_their_own_leases_to_aim_at_with_any_seed() {
    for (seed, lock) in (1..=10).zip(["redis-plain", "exec+etcd:true"].into_iter().cycle()) {
        let cli = Cli::parse_from(["loadgen", "demo", "--seed", &seed.to_string(), "--lock", lock]);
        let Command::Demo(args) = cli.command else { panic!("{cli:?}") };
        let [crash, pauses, ..] = plans::of(&args).unwrap();
        assert_eq!([crash.aim, pauses.aim], [Some(Aim::Load); 2], "{seed}, {lock}");
    }
}
