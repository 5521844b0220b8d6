use loadgen_engine::scenario::generator;
use loadgen_record::{Count, Run};
use rand::RngExt;

use super::summary;
use super::{compare, pause, run, runs, safety, sent_late};
use crate::comparison::{
    Certainty, Group, Metric, NotComparable, Side, check_same_workload, csv, figures, json, notes, pairs,
    sentences,
};

fn groups<'a>(a: &'a [Run], b: &'a [Run]) -> Vec<Group<'a>> {
    Group::sides(a, b, None).unwrap()
}

/// The cells of the row with this name in the table of two sides.
fn row(a: &[Run], b: &[Run], name: &str) -> Option<Vec<String>> {
    figures(&groups(a, b), true).rows.into_iter().find(|row| row[0] == name).map(|row| row[1..].to_vec())
}

fn certainty(a: &[f64], b: &[f64]) -> Certainty {
    let (a, b) = (runs(a), runs(b));
    let groups = groups(&a, &b);
    crate::comparison::certainty(&Metric::P99, &groups[0], &groups[1])
}

#[test]
fn a_difference_is_shown_likely_noise_or_untested() {
    let five = [1.0, 1.1, 1.2, 1.3, 1.4];
    assert_eq!(certainty(&five, &five.map(|us| us * 2.0)), Certainty::Shown);
    assert_eq!(certainty(&five, &[1.05, 1.15, 1.2, 1.35, 1.25]), Certainty::Noise);
    assert_eq!(certainty(&[1.0], &[2.0]), Certainty::Untested);
    assert_eq!(certainty(&[1.0, 3.0], &[2.0, 4.0]), Certainty::Noise, "two runs that overlap");
    assert_eq!(certainty(&[1.0, 1.1, 1.2, 1.3, 30.0], &five.map(|us| us * 7.0)), Certainty::Likely);
}

#[test]
fn the_headline_says_who_was_safe_and_served() {
    let (ours, mut other) = (run(), run());
    other.lock = "setnx".to_owned();
    other.safety = safety(None);
    other.granted = 30_000;
    other.latency_us.acquire.p99 = ours.latency_us.acquire.p99.map(|us| us * 3.0);
    let all = [ours, other];
    let text = compare(&Group::by_lock(&all));
    let (of_ours, of_other) = text.split_once("; ").unwrap();
    assert!(
        of_ours.starts_with("leasehold was safe because the resource checks tokens (1 stale write refused), granted 99.94 %, p99 "),
        "{text}"
    );
    let expected =
        "SET NX + bare DEL was NOT safe (no double acquisitions, 1 stale write accepted), granted 50.00 %.";
    assert!(of_other.starts_with(expected), "{text}");
}

#[test]
fn a_side_has_one_figure_which_keeps_the_marks_of_its_runs() {
    let mut all = runs(&[1_000.0, 2_000.0, 900_000.0, 800_000.0]);
    all[2].valid = false;
    all[2].invalid_because = vec!["acquisitions were sent late".to_owned()];
    all[3].complete = false;
    let group = &Group::by_lock(&all)[0];
    assert_eq!(group.value(&Metric::P99), Some(1_500.0));
    assert_eq!(group.pooled(&Metric::GRANTED).map(|count| count.of), Some(240_000));
    let (a, b) = all.split_at(1);
    let cells = ["1.000 ms", "451.0 ms (2.000 to 900.0)*", "+100.0 %, untested"];
    assert_eq!(
        row(a, b, "acquire p99").unwrap(),
        cells,
        "the median lacks the interrupted run, and the difference the invalid one too"
    );
    let text = compare(&groups(a, b));
    let warning =
        "What disturbed B (leasehold): in 2 of 3 runs, a run was interrupted; acquisitions were sent late.";
    assert!(text.contains(" B (leasehold), 3 runs |") && text.contains(warning), "{text}");
    let enough = [runs(&[2_000.0; 5]), b[1..].to_vec()].concat();
    assert_eq!(row(a, &enough, "acquire p99").unwrap()[1], "2.000 ms (2.000 to 2.000)");
    let mut crowded = runs(&[2_000.0]);
    crowded[0].usage.others_share = Some(0.6);
    assert_eq!(row(a, &crowded, "acquire p99").unwrap()[1], "2.000 ms*", "although the run is valid");
}

#[test]
fn invalid_runs_show_their_percentiles_and_support_no_claim() {
    let (a, mut b) = (vec![sent_late(); 5], vec![sent_late(); 5]);
    b.iter_mut().for_each(|run| run.latency_us.acquire.p99 = Some(20e3));
    let cells = ["1115.0 ms (1115.0 to 1115.0)", "20.00 ms (20.00 to 20.00)*", "-98.2 %, undecided"];
    assert_eq!(row(&a, &b, "acquire p99").unwrap(), cells);
    let text = compare(&groups(&a, &b));
    assert!(text.contains("p99 1.12 s; ") && text.contains("p99 20 ms*."), "{text}");
    assert!(!text.contains(" against "), "{text}");
    let all = json(&groups(&a, &b), &[Metric::P99], &[], &[]);
    let line = &all["figures"][1];
    assert!(line["value"].is_null() && line["certainty"].is_null(), "{line}");
    assert_eq!((&line["invalid_value"], &line["invalid_runs"]), (&20e3.into(), &5.into()));
}

#[test]
fn a_lock_that_granted_nothing_is_not_called_safe() {
    let text = compare(&groups(&[run()], &[Run { granted: 0, ..run() }]));
    assert!(text.contains("; B (leasehold) was not shown to be safe, granted 0 %"), "{text}");
}

#[test]
fn what_really_ran_is_pointed_out() {
    let (a, mut b, mut c) = (run(), run(), run());
    b.servers.as_mut().unwrap().truncate(1);
    b.servers.as_mut().unwrap()[0].no_vote_ms = 5_000;
    b.parameters.pairs = Some(0.2);
    b.parameters.faults_cut_off = vec!["stall from 9s never happened".to_owned()];
    c.parameters.pairs_left_out = true;
    c.parameters.targets_left_out = vec!["node 50 of pause-node".to_owned()];
    assert_eq!(check_same_workload(&[&a, &b, &c], &[]), Ok(()));
    let text = notes(&groups(&[a], &[b, c])).join("\n");
    for told in [
        "servers (3 against 1)",
        "pairs (0 % against 20.00 %)",
        "endpoint 0 did not vote for up to 5 s",
        "stall from 9s never happened",
        "ran without pairs",
        "node 50 of pause-node",
    ] {
        assert!(text.contains(told), "{told} is missing: {text}");
    }
}

#[test]
fn other_loads_are_compared_on_request() {
    let (small, mut large) = (run(), Run { nodes: 200, ..run() });
    large.parameters.faults.push(pause("node 77", 900, 7_000));
    let nodes = ["nodes".parse().unwrap()];
    let refusal = check_same_workload(&[&small, &large], &[]).unwrap_err().to_string();
    assert!(refusal.ends_with("or add --vary nodes"), "{refusal}");
    assert_eq!(check_same_workload(&[&small, &large], &nodes), Ok(()));
    let names = |groups: Vec<Group<'_>>| groups.into_iter().map(|group| group.name).collect::<Vec<_>>();
    assert_eq!(
        names(Group::by_lock_and_load([&small, &large, &small])),
        ["leasehold, nodes 40", "leasehold, nodes 200"]
    );
    assert_eq!(names(Group::sides([&small], [&large], None).unwrap())[1], "B (leasehold, nodes 200)");
    assert!(matches!(Group::sides([&small, &large], [&large], None), Err(NotComparable::Loads(_))));
    large.parameters.hold_us = 9_000;
    let refusal = check_same_workload(&[&small, &large], &nodes).unwrap_err().to_string();
    assert!(refusal.ends_with("or add --vary hold,nodes"), "{refusal}");
}

#[test]
fn a_lock_that_refuses_one_in_fifty_has_no_p99() {
    let (fast, mut refusing) = (runs(&[5_000.0]), runs(&[1_000.0]));
    refusing[0].granted = refusing[0].attempted * 98 / 100;
    let text = compare(&groups(&fast, &refusing));
    assert!(text.lines().next().unwrap().ends_with("granted 98.00 %."), "{text}");
    assert_eq!(row(&fast, &refusing, "acquire p99").unwrap(), ["5.000 ms", "not granted", ""]);

    refusing.push(refusing[0].clone());
    assert_eq!(row(&fast, &refusing, "acquire p99").unwrap()[1], "not granted", "there is no range to show");
}

#[test]
fn each_lock_of_a_side_is_compared_with_itself() {
    let with = |lock: &str| Run { lock: lock.to_owned(), ..run() };
    let (before, after) = ([with("quorum"), with("setnx")], [with("setnx"), with("quorum")]);
    let four = Group::sides(&before, &after, None).unwrap();
    let compared: Vec<_> = pairs(&four).iter().map(|(a, b)| (a.name.clone(), b.name.clone())).collect();
    let pair = |lock: &str| (format!("A ({lock})"), format!("B ({lock})"));
    assert_eq!(compared, [pair("leasehold"), pair("SET NX + bare DEL")]);
    assert!(
        matches!(Group::sides(&before, &after[..1], None), Err(NotComparable::Locks(lock)) if lock == "leasehold")
    );
    assert_eq!(
        Group::sides(&before[..1], &after[..1], None).unwrap()[1].name,
        "SET NX + bare DEL",
        "one lock against another"
    );
}

#[test]
fn a_peer_that_the_baseline_lacks_stands_alone() {
    let with = |lock: &str| Run { lock: lock.to_owned(), ..run() };
    let (before, after) = (["quorum", "setnx"].map(with), ["quorum", "redis-plain", "setnx"].map(with));
    let all = groups(&before, &after);
    assert_eq!((pairs(&all).len(), all[4].name.as_str()), (2, "plain Redis"));
    assert!(Group::sides(&before[1..], &after, None).is_err(), "leasehold would escape the rules");
}

#[test]
fn programs_find_setnx_under_its_released_name() {
    let all = [Run { lock: "setnx".to_owned(), ..run() }];
    let line = &json(&groups(&all, &all), &[Metric::P99], &[], &[])["figures"][1];
    assert_eq!([&line["group"], &line["against"]], ["B (SET NX PX)", "A (SET NX PX)"]);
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
#[ignore = "trial: make trials"]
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
    let (all, table) =
        (json(&groups, &Metric::ALL, &[], &["MISSED: a rule".to_owned()]), csv(&groups, &Metric::ALL));
    let find = |figure: &str, group: &str| {
        let lines = all["figures"].as_array().unwrap().iter();
        lines.clone().find(|line| line["figure"] == figure && line["group"] == group).unwrap()
    };
    assert_eq!(find("p99", "A (leasehold)")["value"], 1_000.0);
    assert_eq!(find("p99", "B (leasehold)")["unbounded"], true);
    assert_eq!(find("granted", "B (leasehold)")["count"], b[0].granted);
    assert_eq!(all["missed"][0], "MISSED: a rule");
    assert_eq!(table.lines().next().unwrap().split(',').count(), 19);
    assert!(
        table.contains(
            "\n\"A (leasehold)\",\"quorum\",\"p99\",\"us\",1000.0,1000.0,1000.0,false,,,1,,,,0,,,,false\n"
        ),
        "{table}"
    );
}

#[test]
fn a_large_change_is_told_as_a_factor() {
    let change = |b: f64| row(&runs(&[1_000.0]), &runs(&[b]), "acquire p99").unwrap().remove(2);
    assert_eq!(change(1_120.0), "+12.0 %, untested");
    assert_eq!(change(999.9), "+0.0 %, untested");
    assert_eq!(change(310_070.0), "310 times, untested");
}

#[test]
fn contention_is_compared_where_runs_tell_it() {
    let (mut new, mut old) = (run(), run());
    new.contention.met_a_holder = Some(Count::new(15_000, 60_000));
    old.contention.met_a_holder = None;
    let (new, old, name) = ([new], [old], "contention: met a holder");
    assert_eq!(row(&new, &old, name).unwrap(), ["15,000 of 60,000 (25.00 %)", "-", ""]);
    assert_eq!(row(&old, &old, name), None);
}

#[test]
fn a_lock_may_lack_faults_that_it_cannot_have_and_they_are_named() {
    let (ours, mut etcd) = (run(), run());
    etcd.lock = "etcd".to_owned();
    etcd.parameters.faults.remove(0);
    assert!(check_same_workload(&[&ours, &etcd], &[]).is_err());
    let mut ours = ours;
    ours.parameters.faults[0].fault = "flush".to_owned();
    etcd.parameters.faults_left_out = vec!["flush".to_owned()];
    assert_eq!(check_same_workload(&[&ours, &etcd], &[]), Ok(()));
    let told = "The lock etcd ran without faults that it cannot have: flush.";
    assert!(compare(&groups(&[ours], &[etcd.clone()])).contains(told));
    assert!(summary(&etcd).contains(told));
}

#[test]
fn runs_with_different_work_are_refused_by_name() {
    let (a, mut b) = (run(), run());
    b.lock = "setnx".to_owned();
    b.seed = 8;
    assert_eq!(check_same_workload(&[&a, &b], &[]), Ok(()), "other locks and seeds do the same work");
    b.parameters.faults =
        vec![pause("node 4", 100, 7_000), pause("node 1", 900, 6_500), pause("node 8", 9_900, 7_000)];
    assert_eq!(check_same_workload(&[&a, &b], &[]), Ok(()), "a seed has its own times for the same faults");
    let mut longer = b.clone();
    longer.parameters.faults[0].length_ms = 9_000;
    assert!(check_same_workload(&[&a, &longer], &[]).unwrap_err().to_string().contains("faults"));
    b.parameters.keys = 9;
    b.nodes = 3;
    let error = check_same_workload(&[&a, &b, &b], &[]).unwrap_err().to_string();
    assert!(error.contains(": keys (200 against 9), nodes (40 against 3);"), "{error}");
}

#[test]
fn the_cost_of_a_grant_needs_more_than_a_few_clock_ticks() {
    let row = |cpu_s| {
        let mut run = run();
        run.safety.exclusion_violations.of = 10_000;
        run.usage.busiest_server_cpu_s = Some(cpu_s);
        let text = compare(&Group::by_lock([&run]));
        text.lines().find(|line| line.contains("busiest server")).map(str::to_owned)
    };
    assert!(row(1.25).unwrap().contains("0.125 ms"));
    assert_eq!(row(0.03), None);
}
