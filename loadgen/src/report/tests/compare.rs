use rand::RngExt;

use super::{pause, run, safety};
use crate::checker::Count;
use crate::report::comparison::{
    Certainty, Group, Metric, Missed, NotComparable, Threshold, check_same_workload, compare, csv,
    difference, headline, json, pairs, sentences,
};
use crate::report::{Run, summary};
use crate::scenario::generator;

/// Runs with these p99s, in microseconds.
fn runs(p99s_us: &[f64]) -> Vec<Run> {
    let with = |&p99_us: &f64| {
        let mut run = run();
        run.latency_us.acquire.p99 = Some(p99_us);
        run
    };
    p99s_us.iter().map(with).collect()
}

fn groups<'a>(a: &'a [Run], b: &'a [Run]) -> Vec<Group<'a>> {
    Group::sides(a, b).unwrap()
}

/// Why the second group misses the rule. `None` if it does not.
fn missed(rule: &str, a: &[Run], b: &[Run]) -> Option<Missed> {
    let groups = groups(a, b);
    rule.parse::<Threshold>().unwrap().check(&groups[0], &groups[1]).err()
}

fn certainty(a: &[f64], b: &[f64]) -> Certainty {
    let (a, b) = (runs(a), runs(b));
    let groups = groups(&a, &b);
    difference(&Metric::P99, &groups[0], &groups[1]).unwrap().certainty
}

#[test]
fn a_difference_is_shown_noise_or_undecided() {
    let five = [1.0, 1.1, 1.2, 1.3, 1.4];
    assert_eq!(certainty(&five, &five.map(|us| us * 2.0)), Certainty::Shown);
    assert_eq!(certainty(&five, &[1.05, 1.15, 1.2, 1.35, 1.25]), Certainty::Noise);
    assert_eq!(certainty(&[1.0], &[2.0]), Certainty::Undecided);
    assert_eq!(certainty(&[1.0, 3.0], &[2.0, 4.0]), Certainty::Noise, "two runs that overlap");
}

#[test]
fn the_headline_says_who_was_safe_and_served() {
    let (ours, mut other) = (run(), run());
    other.lock = "setnx".to_owned();
    other.safety = safety(None);
    other.granted = 30_000;
    other.latency_us.acquire.p99 = ours.latency_us.acquire.p99.map(|us| us * 3.0);
    let all = [ours, other];
    let text = headline(&Group::by_lock(&all));
    let (of_ours, of_other) = text.split_once("; ").unwrap();
    assert!(
        of_ours.starts_with("leasehold was safe and refused 1 stale write, granted 99.94 %, p99 "),
        "{text}"
    );
    let expected =
        "setnx was NOT safe (no double acquisitions, 1 stale write accepted), granted 50.00 %, p99 ";
    assert!(of_other.starts_with(expected) && of_other.ends_with(" (undecided)."), "{text}");
}

#[test]
fn invalid_and_interrupted_runs_count_and_are_not_measured() {
    let mut all = runs(&[1_000.0, 2_000.0, 900_000.0, 800_000.0]);
    all[2].valid = false;
    all[2].invalid_because = vec!["acquisitions were sent late".to_owned()];
    all[3].complete = false;
    let group = &Group::by_lock(&all)[0];
    assert_eq!(group.value(&Metric::P99), Some(1_500.0));
    assert_eq!(group.pooled(&Metric::GRANTED).map(|count| count.of), Some(240_000));
    let text = compare(&groups(&all[..1], &all[1..]));
    assert!(text.contains(" B (leasehold), 1 run |"), "{text}");
    for because in ["acquisitions were sent late", "it was interrupted"] {
        assert!(
            text.contains(&format!("Only counts of B (leasehold), seed 7, are used: {because}.")),
            "{text}"
        );
    }
    let none_is_valid = missed("p99 > 50ms", &all[..1], &all[2..]);
    assert!(
        matches!(&none_is_valid, Some(Missed::Unknown(why)) if why.contains("sent late")),
        "{none_is_valid:?}"
    );
    assert!(matches!(missed("p99 > +1%", &all[2..], &all[..1]), Some(Missed::Unknown(_))));
    assert!(matches!(missed("granted < 100%", &all[..1], &all[2..]), Some(Missed::Failed(_))));
}

#[test]
fn a_lock_that_refuses_one_in_fifty_has_no_p99() {
    let (fast, mut refusing) = (runs(&[5_000.0]), runs(&[1_000.0]));
    refusing[0].granted = refusing[0].attempted * 98 / 100;
    let text = compare(&groups(&fast, &refusing));
    assert!(text.lines().next().unwrap().ends_with("p99 no bound (undecided)."), "{text}");
    assert!(text.contains("acquire p99 without a bound"), "{text}");
    assert!(matches!(missed("p99 > 100s", &fast, &refusing), Some(Missed::Failed(_))));
    assert_eq!(missed("p90 > 1s", &fast, &refusing), None);
}

#[test]
fn each_lock_of_a_side_is_compared_with_itself() {
    let with = |lock: &str| Run { lock: lock.to_owned(), ..run() };
    let (before, after) = ([with("quorum"), with("setnx")], [with("setnx"), with("quorum")]);
    let four = Group::sides(&before, &after).unwrap();
    let compared: Vec<_> = pairs(&four).iter().map(|(a, b)| (a.name.clone(), b.name.clone())).collect();
    let pair = |lock: &str| (format!("A ({lock})"), format!("B ({lock})"));
    assert_eq!(compared, [pair("leasehold"), pair("setnx")]);
    assert!(
        matches!(Group::sides(&before, &after[..1]), Err(NotComparable::Locks(lock)) if lock == "leasehold")
    );
    assert_eq!(Group::sides(&before[..1], &after[..1]).unwrap()[1].name, "setnx", "one lock against another");
}

/// Runs whose times, rates and costs vary by chance.
fn equal_runs(like: &Run, seed: u64) -> Vec<Run> {
    let mut random = generator(seed, 0);
    let mut vary = |value: f64| value * (1.0 + 0.3 * random.random::<f64>());
    let one = |_| {
        let mut run = like.clone();
        run.latency_us.acquire.p50 = Some(vary(300.0));
        run.latency_us.acquire.p99 = Some(vary(1_000.0));
        run.achieved_per_s = vary(500.0);
        run.contention.retries_per_grant = Some(vary(1.0));
        run.usage.client_cpu_s = vary(10.0);
        run.usage.server_cpu_s = Some(vary(5.0));
        run
    };
    (0..10).map(one).collect()
}

#[test]
fn equal_runs_differ_in_one_comparison_of_twenty() {
    let like = run();
    let wrong = (0..400).filter(|&seed| {
        let all = equal_runs(&like, seed);
        sentences(&groups(&all[..5], &all[5..])).iter().any(|sentence| sentence.contains(" against "))
    });
    let wrong = wrong.count();
    // 20 are expected. More than 33 happen once in 500 times, and these seeds are not among them.
    assert!((5..=33).contains(&wrong), "{wrong} of 400");
}

#[test]
fn other_conditions_are_told() {
    let (a, mut b) = (run(), run());
    b.environment.profile = "debug".to_owned();
    let server = b.environment.server.as_mut().unwrap();
    server.version = "redis 7.2.4".to_owned();
    server.settings.insert("appendonly".to_owned(), "yes".to_owned());
    let text = compare(&groups(std::slice::from_ref(&a), std::slice::from_ref(&b)));
    for told in ["appendonly (no against yes)", "version (redis 7.0.15 against redis 7.2.4)", "debug build"] {
        assert!(text.contains(told), "{told} is missing: {text}");
    }
    b.granted_in_time = None;
    let text = compare(&groups(&[a], &[b]));
    assert!(text.contains("older version") && !text.contains("rate"), "{text}");
}

#[test]
fn programs_read_the_same_figures() {
    let (a, mut b) = (runs(&[1_000.0]), runs(&[2_000.0]));
    b[0].granted /= 2;
    let groups = groups(&a, &b);
    let (all, table) = (json(&groups, &["MISSED: a rule".to_owned()]), csv(&groups));
    let find = |figure: &str, group: &str| {
        let lines = all["figures"].as_array().unwrap().iter();
        lines.clone().find(|line| line["figure"] == figure && line["group"] == group).unwrap()
    };
    assert_eq!(find("p99", "A (leasehold)")["value"], 1_000.0);
    assert_eq!(find("p99", "B (leasehold)")["unbounded"], true);
    assert_eq!(find("granted", "B (leasehold)")["count"], b[0].granted);
    assert_eq!(all["missed"][0], "MISSED: a rule");
    assert_eq!(table.lines().next().unwrap().split(',').count(), 14);
    assert!(
        table.contains("\n\"A (leasehold)\",\"quorum\",\"p99\",\"us\",1000.0,1000.0,1000.0,false,,,1,,,\n"),
        "{table}"
    );
}

#[test]
fn thresholds_are_missed_beyond_noise() {
    let missed = |rule: &str, a: &[f64], b: &[f64]| match missed(rule, &runs(a), &runs(b)) {
        Some(Missed::Failed(why)) => Some(why),
        None => None,
        Some(Missed::Unknown(why)) => panic!("{why}"),
    };
    assert!(missed("p99 > +10%", &[1_000.0], &[1_200.0]).unwrap().contains("changed by +20.0 %"));
    assert_eq!(missed("p99 > +30%", &[1_000.0], &[1_200.0]), None);
    assert_eq!(missed("p99 > +10%", &[1_000.0, 1_500.0], &[1_400.0, 1_900.0]), None, "noise");
    assert!(missed("p99 > 1ms", &[1_000.0], &[1_200.0]).is_some());
    assert!(missed("p99 > 90s", &[1_000.0], &[67e6]).is_some(), "it may have been any time over a minute");
    assert_eq!(missed("granted < 99%", &[1.0], &[1.0]), None);
    assert!(missed("granted < 99.99%", &[1.0], &[1.0]).is_some());
    assert_eq!(missed("granted < -1%", &[1.0], &[1.0]), None);
    for wrong in ["p99", "p99 > fast", "p98 > 1ms", "p99 > 12%", "granted > 5ms", "p99 > +5ms"] {
        assert!(wrong.parse::<Threshold>().is_err(), "{wrong}");
    }
}

#[test]
fn a_change_of_a_count_within_the_noise_misses_no_threshold() {
    let misses = |rule: &str, stale: [u64; 2]| {
        let [a, b] = stale.map(|stale| {
            let mut run = run();
            run.safety.stale_writes = Count::new(stale, 5_000);
            run.safety.stale_writes_accepted = Count::new(stale, 5_000);
            [run]
        });
        missed(rule, &a, &b).is_some()
    };
    assert!(!misses("stale_writes > +10%", [10, 12]));
    assert!(misses("stale_writes > +10%", [10, 40]));
    assert!(misses("stale_writes_accepted > +10%", [0, 1]), "one is too many");
}

#[test]
fn a_large_change_is_told_as_a_factor() {
    let text = |b: f64| {
        let (a, b) = (runs(&[1_000.0]), runs(&[b]));
        compare(&groups(&a, &b))
    };
    assert!(text(1_120.0).contains("acquire p99 +12.0 %"), "{}", text(1_120.0));
    assert!(text(310_070.0).contains("acquire p99 310 times"), "{}", text(310_070.0));
}

#[test]
fn contention_is_compared_where_runs_tell_it() {
    let (mut new, mut old) = (run(), run());
    new.contention.met_a_holder = Some(Count::new(15_000, 60_000));
    old.contention.met_a_holder = None;
    let row = |a: &Run, b: &Run| {
        let text = compare(&Group::sides([a], [b]).unwrap());
        let row = text.lines().find(|line| line.contains("met a holder")).map(str::to_owned);
        row.map(|row| row.split('|').skip(2).map(|cell| cell.trim().to_owned()).collect::<Vec<_>>().join("|"))
    };
    assert_eq!(row(&new, &old).as_deref(), Some("15,000 of 60,000 (25.00 %)|-|"));
    assert_eq!(row(&old, &old), None);
}

#[test]
fn a_lock_may_lack_faults_that_it_cannot_have_and_they_are_named() {
    let (ours, mut etcd) = (run(), run());
    etcd.lock = "etcd".to_owned();
    etcd.parameters.faults.remove(0);
    assert!(check_same_workload(&[&ours, &etcd]).is_err());
    let mut ours = ours;
    ours.parameters.faults[0].fault = "flush".to_owned();
    etcd.parameters.faults_left_out = vec!["flush".to_owned()];
    assert_eq!(check_same_workload(&[&ours, &etcd]), Ok(()));
    let told = "The lock etcd ran without faults that it cannot have: flush.";
    assert!(compare(&groups(&[ours], &[etcd.clone()])).contains(told));
    assert!(summary(&etcd).contains(told));
}

#[test]
fn runs_with_different_work_are_refused_by_name() {
    let (a, mut b) = (run(), run());
    b.lock = "setnx".to_owned();
    b.seed = 8;
    assert_eq!(check_same_workload(&[&a, &b]), Ok(()), "other locks and seeds do the same work");
    b.parameters.faults =
        vec![pause("node 4", 100, 7_000), pause("node 1", 900, 6_500), pause("node 8", 9_900, 7_000)];
    assert_eq!(check_same_workload(&[&a, &b]), Ok(()), "a seed has its own times for the same faults");
    let mut longer = b.clone();
    longer.parameters.faults[0].length_ms = 9_000;
    assert!(check_same_workload(&[&a, &longer]).unwrap_err().to_string().contains("faults"));
    b.parameters.keys = 9;
    b.nodes = 3;
    let error = check_same_workload(&[&a, &b, &b]).unwrap_err().to_string();
    assert!(error.contains(": keys (200 against 9), nodes (40 against 3);"), "{error}");
}
