//! What a user gains with leasehold, and what the user pays: as a table, and as three sentences.
//!
//! The figures decide where a row goes, so a run in which leasehold does worse says so.

use loadgen_engine::locks::{Driver, LEASEHOLD};
use loadgen_record::text::{DOUBT, Layout, MAY_BE_OFF, counted, length, listed, percent, seconds, whole};
use loadgen_record::{Aim, Doubt, GrantPause, Objection, Run, beyond_any_lock, main_disturbance};
use loadgen_report::comparison::{Certainty, Group, Metric, Side, cell, difference};
use loadgen_report::debug_build;
use loadgen_report::table::Table;

use super::acts::Act;

/// No run tells this: it follows from the design.
const MUST_DO: &str = "What you must do: let your database check the fencing token, and restart one server at a time, \
    because two at once stop all grants for about 31 s.";
/// By what factor one pause must exceed the other. Single runs tell no smaller difference.
const PAUSES_APART: u64 = 2;
/// With fewer acquisitions a second, an outage may meet none.
const OUTAGE_MET_PER_S: f64 = 5.0;

/// Where a row goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Gain,
    Price,
    /// It needs a lease or a waiter that the load does not have.
    OtherLoad,
    Same,
    Unknown,
    /// An adapter's pipe and processes are part of its times.
    NotCompared,
}

const HEADINGS: [(Verdict, &str); 6] = [
    (Verdict::Gain, "What you gain"),
    (Verdict::Price, "What you pay"),
    (Verdict::OtherLoad, "Not with this load"),
    (Verdict::Same, "No difference found"),
    (Verdict::Unknown, "Could not tell"),
    (Verdict::NotCompared, "An adapter's times, not compared"),
];

impl Verdict {
    /// By whether something bad happened with the other lock, and with leasehold. `None` if a side cannot tell.
    const fn of(happened: [Option<bool>; 2]) -> Self {
        match happened {
            [Some(true), Some(false)] => Self::Gain,
            [Some(false), Some(true)] => Self::Price,
            [Some(false), Some(false)] => Self::Same,
            _ => Self::Unknown,
        }
    }
}

struct Row {
    name: String,
    /// That of the other lock, and that of leasehold.
    cells: [String; 2],
    verdict: Verdict,
    /// What the sentences call it as a gain, as a price, and as an open question.
    words: [String; 3],
}

/// The runs of an act: those of the other lock, and those of leasehold. Neither is empty.
type Sides<'a> = [Vec<&'a Run>; 2];

pub(super) struct Balance {
    rival: &'static str,
    rows: Vec<Row>,
    /// How to read the table.
    pub(super) notes: Vec<String>,
}

impl Balance {
    /// `runs` are those of each act, in the order of [`Act::ALL`].
    pub(super) fn of(rival: Driver, runs: [&[Run]; 5]) -> Self {
        let sides = |act: Act| -> Sides<'_> {
            [rival, LEASEHOLD]
                .map(|lock| runs[act as usize].iter().filter(|run| run.lock == lock.id).collect())
        };
        let calm = sides(Act::Calm);
        let mut rows: Vec<Row> = Act::ALL.into_iter().flat_map(|act| violations(act, &sides(act))).collect();
        rows.push(outage("server stays down", &sides(Act::Crash), "while a server is down"));
        rows.push(outage(Act::PatchNight.name(), &sides(Act::PatchNight), "on patch night"));
        rows.push(servers(&sides(Act::PatchNight)));
        rows.push(waiter(&sides(Act::PausedWaiter), &calm));
        rows.extend(refusals(&calm));
        rows.extend(times(&calm, rival));
        let is_marked = rows.iter().flat_map(|row| &row.cells).any(|cell| cell.ends_with(DOUBT));
        Self { rival: rival.title, rows, notes: notes(&calm, is_marked) }
    }

    fn rows(&self, verdict: Verdict) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(move |row| row.verdict == verdict)
    }

    /// A terminal has no room for the longest cell beside the names.
    pub(super) fn table(&self, layout: Layout) -> Table {
        let fitted = |cell: &String| match layout {
            Layout::Terminal => cell.replacen(" until ", " until\n", 1),
            Layout::File => cell.clone(),
        };
        let mut table = Table::new(["same load, same faults", self.rival, LEASEHOLD.title]);
        for (verdict, heading) in
            HEADINGS.into_iter().filter(|(verdict, _)| self.rows(*verdict).next().is_some())
        {
            table.section(heading);
            for Row { name, cells: [theirs, ours], .. } in self.rows(verdict) {
                table.row([format!("  {name}").replace('\n', "\n  "), fitted(theirs), fitted(ours)]);
            }
        }
        table
    }

    /// What the user gains, pays, and must do.
    pub(super) fn sentences(&self) -> [String; 3] {
        let [gains, prices, open] =
            [(Verdict::Gain, 0), (Verdict::Price, 1), (Verdict::Unknown, 2)].map(|(verdict, at)| {
                let mut words: Vec<String> = self.rows(verdict).map(|row| row.words[at].clone()).collect();
                words.dedup();
                Some(listed(&words)).filter(|words| !words.is_empty())
            });
        let gains = gains.unwrap_or_else(|| "little that these runs could show with this load".to_owned());
        let prices = prices.unwrap_or_else(|| "nothing that these runs could show".to_owned());
        let open = open.map(|open| format!("; the runs could not tell about {open}")).unwrap_or_default();
        [format!("What you gain: {gains}."), format!("What you pay: {prices}{open}."), MUST_DO.to_owned()]
    }
}

/// Whether the lock granted leases, used the servers that had the faults, and no fault or worker failed.
fn is_sound(run: &Run) -> bool {
    run.granted > 0 && !run.has(Objection::Trouble) && Doubt::of(run).is_none_or(|doubt| !doubt.fails)
}

/// A row for the violation that an act aims at, and for the gravest one that it found besides.
fn violations(act: Act, sides: &Sides<'_>) -> Vec<Row> {
    const DOUBLE: &str = "double acquisitions";
    const TWICE: &str = "work done twice";
    let counts = |name: &str| {
        sides.each_ref().map(|runs| {
            let all = runs.iter().flat_map(|run| run.safety.must_be_zero());
            all.filter_map(|(of, found)| found.filter(|_| of == name)).map(|found| found.count).sum::<u64>()
        })
    };
    let (aimed, when) = match act {
        Act::Crash => (Some(DOUBLE), "after a crash"),
        Act::PausedHolder => (Some(TWICE), "after a holder's pause"),
        Act::PatchNight => (None, "on patch night"),
        Act::PausedWaiter => (None, "after a waiter's pause"),
        Act::Calm => (None, "without faults"),
    };
    // Stale writes and work done twice follow from the aimed violation, so they count only for a lock without that.
    let is_news = |name: &&str| {
        let known = aimed.map_or([0; 2], counts);
        counts(name)
            .into_iter()
            .zip(known)
            .any(|(count, known)| count > 0 && (known == 0 || (*name == DOUBLE && aimed != Some(DOUBLE))))
    };
    let besides = [DOUBLE, TWICE]
        .into_iter()
        .chain(sides[1][0].safety.must_be_zero().map(|(name, _)| name))
        .find(is_news);
    let row = |name: &str| {
        let (counts, mut cells, mut happened) =
            (counts(name), [(); 2].map(|()| "fault missed".to_owned()), [None; 2]);
        for (at, runs) in sides.iter().enumerate() {
            let is_hit = |run: &Run| run.safety.exposure.count > 0 && run.faults_off_plan.is_none();
            let is_tested = |run: &&Run| is_sound(run) && (Some(name) != aimed || is_hit(run));
            if counts[at] > 0 || runs.iter().all(is_tested) {
                // A lock with tokens relies on the check, even if chance brought no late write.
                let by_token =
                    Some(name) == aimed && name == TWICE && runs[0].safety.token_regressions.is_some();
                cells[at] = whole(counts[at]) + if by_token { " (token check)" } else { "" };
                happened[at] = Some(counts[at] > 0);
            }
        }
        let no_rival_came =
            name == TWICE && sides.iter().flatten().all(|run| run.safety.stale_holder_overlaps.count == 0);
        let is_added = sides[1][0].parameters.aim == Some(Aim::AddedLease);
        let verdict = match Verdict::of(happened) {
            _ if counts[0] == 0 && counts[1] > 0 => Verdict::Price,
            Verdict::Same if no_rival_came => Verdict::Unknown,
            Verdict::Gain | Verdict::Same if is_added => Verdict::OtherLoad,
            verdict => verdict,
        };
        let lease = if is_added && aimed.is_some() { "\n(added lease; your load has none)" } else { "" };
        let words = ["no ", "", ""].map(|opening| format!("{opening}{name} {when}"));
        Row { name: format!("{}: {name}{lease}", act.name()), cells, verdict, words }
    };
    aimed.into_iter().chain(besides).map(row).collect()
}

/// A run's longest pause of grants. One that lasted to the end is longer than any other.
fn longest_pause(run: &Run) -> Option<&GrantPause> {
    run.pauses().iter().max_by_key(|pause| pause_ms(pause))
}

const fn pause_ms(pause: &GrantPause) -> u64 {
    if pause.is_over { pause.length_ms() } else { u64::MAX }
}

/// The row for the longest pauses. Of several runs, the middle one counts.
fn outage(name: &str, sides: &Sides<'_>, when: &str) -> Row {
    let middle = sides.each_ref().map(|runs| {
        let mut all: Vec<_> = runs.iter().map(|run| (*run, longest_pause(run))).collect();
        all.sort_by_key(|(_, pause)| pause.map(pause_ms));
        all[all.len() / 2]
    });
    let cells = middle.map(|(run, pause)| {
        let Some(pause) = pause else { return "no pause".to_owned() };
        let cause = run.pause_cause(pause).map_or_else(|| "cause unknown".to_owned(), |cause| cause.brief);
        match (pause.is_over, cause.as_str()) {
            (false, "server down" | "kill-endpoint") => "no grants until the server is back".to_owned(),
            (false, _) => format!("no more grants ({cause})"),
            // The row's name says so.
            (true, "server down" | "kill-endpoint" | "stop-endpoint" | "pause-node") => {
                format!("pause of {}", seconds(pause.length_ms()))
            }
            (true, _) => format!("pause of {} ({cause})", seconds(pause.length_ms())),
        }
    });
    let can_tell = middle.iter().all(|(run, pause)| match pause {
        // A pause without a cause may be the machine's.
        Some(pause) => run.pause_cause(pause).is_some(),
        None => is_sound(run) && run.has_faults(),
    });
    let lengths_ms = middle.map(|(_, pause)| pause.map_or(0, pause_ms));
    let verdict = match lengths_ms {
        _ if !can_tell => Verdict::Unknown,
        [0, 0] if middle[1].0.offered_per_s < OUTAGE_MET_PER_S => Verdict::Unknown,
        [theirs, ours] if theirs / PAUSES_APART > ours => Verdict::Gain,
        [theirs, ours] if ours / PAUSES_APART > theirs => Verdict::Price,
        _ => Verdict::Same,
    };
    let words = if lengths_ms.contains(&0) {
        ["no pause", "a pause", "pauses"]
    } else {
        ["a shorter pause", "a longer pause", "pauses"]
    };
    Row { name: name.to_owned(), cells, verdict, words: words.map(|pause| format!("{pause} {when}")) }
}

/// The pause behind a paused waiter. It is no price for a load in which nobody waits.
fn waiter(sides: &Sides<'_>, calm: &Sides<'_>) -> Row {
    let mut row = outage(Act::PausedWaiter.name(), sides, "on a name whose first waiter hangs");
    row.name += &format!(" (TTL {})", length(sides[1][0].parameters.ttl_ms));
    let never_waits = |run: &&Run| {
        run.parameters.wait_ms == 0 || run.contention.met_a_holder.as_ref().is_some_and(|met| met.count == 0)
    };
    if calm[1].iter().all(never_waits) {
        (row.name, row.verdict) = (row.name + "\n(added waiter; your load has none)", Verdict::OtherLoad);
    } else if sides.iter().flatten().all(|run| run.pauses().is_empty()) {
        // leasehold is known to have that pause, so the fault has missed the waiter.
        row.verdict = Verdict::Unknown;
    }
    row
}

fn servers(sides: &Sides<'_>) -> Row {
    let [theirs, ours] = sides.each_ref().map(|runs| match &runs[0].usage.request_bytes {
        // An adapter gets three servers, and may use one.
        Some(bytes) => bytes.iter().filter(|sent| **sent > 0).count() as u64,
        None => runs[0].servers.iter().flatten().count() as u64,
    });
    let words = [
        counted(theirs.abs_diff(ours), "server") + " less",
        counted(theirs.abs_diff(ours), "more server"),
        String::new(),
    ];
    let verdict = Verdict::of([Some(theirs > ours), Some(ours > theirs)]);
    Row { name: "servers to run".to_owned(), cells: [theirs, ours].map(whole), verdict, words }
}

/// The share granted without faults, if a run granted too little. All runs of a side must agree.
fn refusals(calm: &Sides<'_>) -> Option<Row> {
    let fell_short = calm.each_ref().map(|runs| {
        let has_missed = |run: &&Run| !run.was_served() && !run.is_undecided();
        if runs.iter().all(|run| run.was_served()) {
            Some(false)
        } else {
            runs.iter().all(has_missed).then_some(true)
        }
    });
    let share = |runs: &Vec<&Run>| percent(Group::by_lock(runs.iter().copied())[0].value(&Metric::GRANTED));
    (fell_short != [Some(false); 2]).then(|| Row {
        name: format!("{}: requests granted", Act::Calm.name()),
        cells: calm.each_ref().map(share),
        verdict: Verdict::of(fell_short),
        words: ["fewer refused requests", "more refused requests", "refused requests"].map(str::to_owned),
    })
}

/// The rows that follow the verdicts of `loadgen compare`.
fn times(calm: &Sides<'_>, rival: Driver) -> [Row; 3] {
    let groups = Group::by_lock(calm.iter().flatten().copied());
    let rows = [
        (
            "slowest waits (p99)",
            Metric::P99,
            ["a shorter p99 wait", "a longer p99 wait", "the slowest waits"],
        ),
        ("median wait", Metric::P50, ["a shorter median wait", "a longer median wait", "the median wait"]),
        (
            "servers' processor time",
            Metric::SERVER_CPU,
            ["less load on the servers", "more load on the servers", "the servers' load"],
        ),
    ];
    rows.map(|(name, metric, words)| {
        let verdict = match difference(&metric, &groups[0], &groups[1]) {
            _ if rival.program.is_some() => Verdict::NotCompared,
            Some((change, Certainty::Shown)) if change < 0.0 => Verdict::Gain,
            Some((_, Certainty::Shown)) => Verdict::Price,
            Some((_, Certainty::Noise)) => Verdict::Same,
            _ => Verdict::Unknown,
        };
        let cells = [0, 1].map(|at| cell(&metric, &groups[at]));
        Row { name: format!("{}: {name}", Act::Calm.name()), cells, verdict, words: words.map(str::to_owned) }
    })
}

fn notes(calm: &Sides<'_>, is_marked: bool) -> Vec<String> {
    let calm = calm.concat();
    let method = format!(
        "The crash and the pauses were aimed at leases, so their counts are no rate. A pause of grants counts from {}. A \
         time counts only if the test of loadgen compare calls its difference shown.",
        length(GrantPause::LENGTH_MS_MIN)
    );
    let marks = main_disturbance(&calm).filter(|_| is_marked);
    let is_short = calm.iter().any(|run| run.acquire_us(0.99).is_none());
    // The rest advises another load.
    let overload =
        calm.iter().find_map(|run| Some(format!("{}.", beyond_any_lock(run)?.split_once(". ")?.0)));
    let notes = [
        Some(method),
        marks.map(|(cause, _)| format!("Figures with {DOUBT} {MAY_BE_OFF}, because {cause}.")),
        is_short
            .then(|| "A p99 needs 1,000 requests in each run, so it takes a longer --duration.".to_owned()),
        overload,
        debug_build(calm[0]),
    ];
    notes.into_iter().flatten().collect()
}
