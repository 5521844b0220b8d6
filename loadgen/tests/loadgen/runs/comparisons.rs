//! `compare` and `report` on runs, folders of runs, and HDR files.

use std::fs;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

use super::{LOAD, copy_run, loadgen_in, set_valid};
use crate::{Run, command, count, text};

/// A figure of a group in the output of `compare --json`.
fn figure(output: &str, group: &str, figure: &str) -> Value {
    let json: Value = serde_json::Deserializer::from_str(output).into_iter().next().unwrap().expect(output);
    let is_it = |line: &&Value| line["figure"] == figure && line["group"] == group;
    json["figures"].as_array().unwrap().iter().find(is_it).expect(output).clone()
}

#[test]
fn runs_are_compared_and_other_workloads_only_on_request() {
    let here = tempfile::tempdir().unwrap();
    let none = LOAD.replace("--nodes 5", "--nodes 9");
    for (name, args) in
        [("a", format!("setnx {LOAD}")), ("b", format!("quorum {LOAD}")), ("c", format!("none {none}"))]
    {
        copy_run(&Run::of(&format!("--memory --hold 20ms --lock {args}")), &here.path().join(name), |_| {});
    }
    let compare = |rest: &str| loadgen_in(here.path(), &format!("compare {rest}"));
    let (status, text) = compare("a -- b --fail-if exclusion_violations>0");
    assert!(
        status == 0 && text.contains("\np90: ") && text.contains(" with a (SET NX + bare DEL)"),
        "{text}"
    );
    let verbose = compare("a b --verbose").1;
    assert!(verbose.contains("\na (SET NX + bare DEL) had no double acquisition, and no "), "{verbose}");
    assert_eq!([&text, &verbose].map(|text| text.contains("| retries per grant")), [false, true]);
    assert_eq!(compare("a b --fail-if granted<101%").0, 2);
    assert_eq!(compare("a b --fail-if granted<99").0, 1);
    assert_eq!(figure(&compare("a b --json").1, "SET NX PX", "granted")["lock"], "setnx");
    assert!(compare("a b --csv").1.starts_with("group,lock,figure,"));

    let (status, text) = compare("a c");
    assert!(status == 1 && text.ends_with("or add --vary nodes"), "{text}");
    let (status, text) = compare("a c --vary nodes --fail-if exclusion_violations>1");
    assert!(
        status == 2 && text.contains("MISSED: exclusion_violations > 1: c (none, nodes 9) has "),
        "{text}"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn folders_of_suites_are_searched_and_a_regression_in_them_fails() {
    let run = Run::of(&format!("--lock setnx --memory {LOAD}"));
    let here = tempfile::tempdir().unwrap();
    let sides =
        [("before", [1_000, 1_100, 1_050, 950, 31_000]), ("after", [7_000, 7_200, 7_300, 7_150, 7_400])];
    for (side, p99s_us) in sides {
        for (seed, p99_us) in p99s_us.into_iter().enumerate() {
            copy_run(&run, &here.path().join(format!("{side}/suite-{}/run-{seed}", seed % 2)), |json| {
                set_valid(json, true);
                json["seed"] = seed.into();
                json["latency_us"]["acquire_of_sent"]["p99"] = p99_us.into();
            });
        }
        fs::write(here.path().join(side).join("suite.txt"), "a summary").unwrap();
    }
    let loadgen = |args: &str| loadgen_in(here.path(), args);
    let (status, text) = loadgen("compare before after --fail-if p99>+10%");
    assert!(
        status == 2
            && text.contains("\np99: 1.05 ms with before, 7.2 ms with after\n")
            && text.contains(" %, likely |"),
        "{text}"
    );
    assert!(loadgen("compare before/suite-0 after/suite-0").1.contains(" ms with after/suite-0\n"));
    assert!(loadgen("compare before/suite-0 before/suite-1 -- after -v").1.contains(" before, 5 runs |"));
    assert_eq!(
        loadgen("compare after/suite-0 after/suite-1 after/suite.txt -- before --fail-if p99>+10%").0,
        0
    );
    assert_eq!(loadgen("report before").1.matches("report.html").count(), 5);
    fs::create_dir(here.path().join("empty")).unwrap();
    assert!(loadgen("compare before empty").1.contains("empty holds no run.json"));
}

#[test]
#[ignore = "trial: make trials"]
fn the_files_of_a_run_tell_their_unit_validity_and_refusals() {
    let load =
        "--nodes 4 --rate 800 --keys 200 --hold 5ms --wait 0s --warm-up 0s --duration 2s --cool-down 0s";
    let run = Run::of(&format!("--lock setnx --memory {load}"));
    let (attempted, granted) = (count(&run.json["attempted"]), count(&run.json["granted"]));
    let valid = if run.json["valid"] == true { "#[Valid: yes]" } else { "#[Valid: no; " };
    for file in ["intervals.hlog", "acquire.hgrm", "hold.hgrm"] {
        let text = fs::read_to_string(run.folder().join(file)).unwrap();
        let refusals = format!("#[Acquisitions not granted: {} of {attempted};", attempted - granted);
        assert!(text.contains("#[Unit: ") && text.contains(valid) && text.contains(&refusals), "{file}");
    }
    let (status, text) = loadgen_in(&run.folder(), "compare intervals.hlog acquire.hgrm --json");
    assert_eq!(status, 0, "{text}");
    let value = if run.json["valid"] == true { "value" } else { "invalid_value" };
    let p50_us = run.json["latency_us"]["acquire_of_sent"]["p50"].as_f64().unwrap();
    let read_us = figure(&text, "intervals.hlog: acquire", "p50")[value].as_f64().unwrap();
    assert!((read_us / p50_us - 1.0).abs() < 0.01, "{read_us} for {p50_us}");
    assert_eq!(figure(&text, "acquire.hgrm: acquire", "granted")["count"], granted);
    assert!(
        figure(&text, "intervals.hlog: hold", "granted")["of"].is_null(),
        "only acquisitions are refused"
    );
    fs::write(run.folder().join("wrk2.txt"), table(2, 12)).unwrap();
    for (rest, status) in [
        ("intervals.hlog intervals.hlog --fail-if granted<1%", 0),
        ("wrk2.txt acquire.hgrm --fail-if granted<99.9%", 2),
        ("wrk2.txt acquire.hgrm --fail-if granted<-1%", 1),
        ("acquire.hgrm wrk2.txt --fail-if granted<99%", 1),
        ("intervals.hlog intervals.hlog --tag hold --fail-if granted<99%", 1),
    ] {
        let (found, text) = loadgen_in(&run.folder(), &format!("compare {rest} --unit ms"));
        assert_eq!((found, text.contains("cannot be judged")), (status, status == 1), "{rest}: {text}");
    }
    let (_, text) = loadgen_in(&run.folder(), "report acquire.hgrm");
    assert!(text.contains(" not granted |") && text.contains("were not granted"), "{text}");
    assert!(run.folder().join("acquire.hgrm.html").exists());
    let (_, text) = loadgen_in(&run.folder(), "compare . intervals.hlog --tag release");
    assert!(text.contains(": release") && !text.contains(": hold"), "{text}");
    let log = fs::read_to_string(run.folder().join("intervals.hlog")).unwrap();
    let holds: Vec<&str> = log.lines().filter(|line| line.starts_with("Tag=hold,")).collect();
    fs::write(run.folder().join("holds.hlog"), holds.join("\n")).unwrap();
    fs::write(run.folder().join("other.hlog"), holds.join("\n").replace("Tag=hold", "Tag=READ")).unwrap();
    for (rest, told) in [
        ("holds.hlog", "Not compared, because no other side has the tag: .: acquire, "),
        ("other.hlog", "no tag is on both sides"),
        ("other.hlog --tag hold,READ", "other.hlog: READ"),
    ] {
        let (_, text) = loadgen_in(&run.folder(), &format!("compare . {rest} --unit ns"));
        assert!(text.contains(told), "{text}");
    }
}

/// A table of 1,000 samples: half of them up to `middle`, and the others up to `most`.
pub(super) fn table(middle: u32, most: u32) -> String {
    format!("Value Percentile TotalCount 1/(1-Percentile)\n\n{middle}.0 0.5 500 2.00\n{most}.0 1.0 1000\n")
}

#[test]
fn a_peer_that_only_the_baseline_has_is_left_out_and_named() {
    let run =
        Run::of("--lock none --nodes 2 --rate 100 --keys 1000000 --warm-up 0s --duration 1s --cool-down 0s");
    let here = tempfile::tempdir().unwrap();
    for (side, locks) in
        [("old", &["setnx", "redis-plain", "quorum"][..]), ("new", &["redis-plain", "quorum"])]
    {
        for lock in locks {
            copy_run(&run, &here.path().join(side).join(lock), |json| json["lock"] = (*lock).into());
        }
    }
    let (status, text) = loadgen_in(here.path(), "compare old new --fail-if granted<99%");
    assert!(status == 0 && text.contains("only the baseline has runs of SET NX + bare DEL"), "{text}");
    assert_eq!(text.matches("passed: ").count(), 2, "{text}");
    assert_eq!(loadgen_in(here.path(), "compare old new/redis-plain").0, 1, "leasehold is never left out");
}

#[test]
fn each_rule_has_a_line_which_stays_out_of_what_programs_read() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("a"), table(2, 10)).unwrap();
    fs::write(here.path().join("b"), table(2, 12)).unwrap();
    let lines = "MISSED: p99 > +10%: b changed by +20.0 %, from 10.00 ms to 12.00 ms\n\
                 passed: p50 > 3.000 ms: b has 2.000 ms";
    for format in ["", "--json", "--csv"] {
        let args = format!("compare a b --unit ms --fail-if p99>+10% --fail-if p50>3ms {format}");
        let output = command(&args).current_dir(&here).output().unwrap();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        assert_eq!(output.status.code(), Some(2));
        assert_eq!(
            (stdout.ends_with(lines), stdout.contains("passed")),
            (format.is_empty(), format.is_empty())
        );
        assert_eq!(stderr, if format.is_empty() { "" } else { lines });
    }
}

#[test]
#[ignore = "trial: make trials"]
fn the_unit_of_other_tools_is_asked_for() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("a.hgrm"), table(1_000, 4_000)).unwrap();
    fs::write(here.path().join("b.txt"), table(2, 12)).unwrap();
    let loadgen = |args: &str| loadgen_in(here.path(), args);
    for args in ["compare a.hgrm b.txt", "report a.hgrm", "compare a.hgrm b.txt --unit us,ms,s"] {
        let (status, text) = loadgen(args);
        assert!(
            status == 1 && text.contains("a.hgrm does not state the unit of its values; add --unit"),
            "{text}"
        );
    }
    let (status, text) = loadgen("compare a.hgrm b.txt --unit us,ms --json --fail-if p99>+150%");
    assert_eq!(status, 2, "{text}");
    assert_eq!(["a.hgrm", "b.txt"].map(|file| figure(&text, file, "p99")["value"].clone()), [4e3, 12e3]);
    assert_eq!(loadgen("compare a.hgrm b.txt --unit us --fail-if p99>+150%").0, 0);
    assert_eq!(loadgen("compare a.hgrm b.txt --unit us --fail-if retries>1").0, 1);
    let (_, text) = loadgen("compare a.hgrm b.txt -- b.txt --unit us,ms,ms --sum --json");
    let of_both = |name| figure(&text, "a.hgrm and 1 more", name)["value"].clone();
    assert_eq!([of_both("p50"), of_both("p90")], [2e3, 12e3]);
}

#[test]
#[ignore = "trial: make trials"]
fn only_a_unit_that_contradicts_its_own_file_is_refused() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("vegeta"), table(2, 12).replace("Value", "Value(ms)")).unwrap();
    fs::write(here.path().join("other"), table(1_000, 4_000)).unwrap();
    let loadgen = |args: &str| loadgen_in(here.path(), args);
    for units in ["us", "ms,us"] {
        let (_, text) = loadgen(&format!("compare vegeta other --json --unit {units}"));
        assert_eq!(["vegeta", "other"].map(|file| figure(&text, file, "p99")["value"].clone()), [12e3, 4e3]);
    }
    assert_eq!(["report vegeta", "report vegeta --unit ms"].map(|args| loadgen(args).0), [0, 0]);
    for args in ["report vegeta --unit us", "compare vegeta other --unit us,us"] {
        let (status, text) = loadgen(args);
        assert!(status == 1 && text.contains("vegeta has its values in ms, not in us"), "{text}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn a_huge_file_or_count_is_refused() {
    let here = tempfile::tempdir().unwrap();
    fs::File::create(here.path().join("huge.hlog")).unwrap().set_len(1 << 36).unwrap();
    let (status, text) = loadgen_in(here.path(), "report huge.hlog");
    assert!(status == 1 && text.contains("huge.hlog: it is larger than 512 MiB"), "{text}");
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&vec![b'\n'; 1 << 20]).unwrap();
    fs::write(here.path().join("huge.gz"), packed.finish().unwrap().repeat(513)).unwrap();
    assert!(loadgen_in(here.path(), "report huge.gz").1.contains("huge.gz: it is larger than 512 MiB"));
    fs::write(here.path().join("many.hgrm"), "Value Percentile TotalCount\n1.0 1.0 9000000000000000000")
        .unwrap();
    let (status, text) = loadgen_in(here.path(), "report many.hgrm --unit ms");
    assert!(status == 1 && text.ends_with("a tag may have 10^12 samples"), "{text}");
}

#[test]
#[ignore = "trial: make trials"]
fn a_fixed_bound_judges_a_tag_that_the_baseline_lacks() {
    let here = tempfile::tempdir().unwrap();
    let (fast, slow) = (table(1, 2), table(50, 90));
    fs::write(here.path().join("two"), [&*fast, &fast].concat()).unwrap();
    fs::write(here.path().join("three"), [&*fast, &fast, &slow].concat()).unwrap();
    let compare = |rest: &str| loadgen_in(here.path(), &format!("compare --unit ms {rest}"));
    let (status, text) = compare("two three --fail-if p95>12ms");
    assert!(status == 2 && text.contains("p95 > 12.00 ms: three: table 3 has 90.00 ms"), "{text}");
    assert_eq!(compare("two three --fail-if p95>+10%").0, 0, "there is nothing to compare it with");
    assert_eq!(compare("three two --fail-if p95>12ms").0, 0, "the baseline is not judged");
}

#[test]
#[ignore = "trial: make trials"]
fn any_percentile_of_a_run_comes_from_its_log() {
    let run = Run::of(&format!("--lock setnx --memory --hold 20ms {LOAD}"));
    let here = tempfile::tempdir().unwrap();
    copy_run(&run, &here.path().join("a"), |json| {
        set_valid(json, true);
        json["latency_us"]["send_lag"]["p90"] = 0.into();
    });
    let compare = |rest: &str| loadgen_in(here.path(), &format!("compare a a --json --html a.html {rest}"));
    let (status, text) = compare("--fail-if p75>1us");
    assert_eq!(status, 2, "{text}");
    let us =
        ["p50", "p75", "p90"].map(|name| figure(&text, "B (SET NX PX)", name)["value"].as_f64().unwrap());
    assert!(us[0] < us[1] && us[1] < us[2], "{us:?}");
    assert_eq!(compare("--fail-if p75>1000s --fail-if p75>+1%").0, 0);
    let has_link = || fs::read_to_string(here.path().join("a.html")).unwrap().contains("a/report.html");
    assert!(has_link());
    fs::remove_file(here.path().join("a/report.html")).unwrap();
    assert_eq!((compare("--fail-if p75>1000s").0, has_link()), (0, false));
}

#[test]
#[ignore = "trial: make trials"]
fn a_packed_log_is_found_and_read() {
    let run = Run::of(&format!("--lock setnx --memory {LOAD}"));
    let here = tempfile::tempdir().unwrap();
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&fs::read(run.folder().join("intervals.hlog")).unwrap()).unwrap();
    let packed = packed.finish().unwrap();
    fs::write(here.path().join("a.hlog.gz"), &packed).unwrap();
    let (status, text) = loadgen_in(here.path(), "report . --tag acquire");
    assert!(status == 0 && text.contains(&format!(" {} |", run.json["attempted"])), "{text}");
    fs::write(here.path().join("a.hlog.gz"), &packed[..packed.len() / 2]).unwrap();
    let (status, text) = loadgen_in(here.path(), "report .");
    assert!(status == 1 && text.contains("cannot read ./a.hlog.gz"), "{text}");
}

#[test]
#[ignore = "trial: make trials"]
fn the_files_of_several_operations_are_no_runs_of_one() {
    let here = tempfile::tempdir().unwrap();
    for (side, slowest_read) in [("before", 2), ("after", 90)] {
        fs::create_dir(here.path().join(side)).unwrap();
        for (operation, slowest) in [("INSERT", 2), ("READ", slowest_read), ("UPDATE", 2)] {
            let text = format!("#[Logging for: {operation}]\n{}", table(1, slowest));
            fs::write(here.path().join(format!("{side}/{operation}.hdr")), text).unwrap();
        }
    }
    let (status, text) = loadgen_in(here.path(), "compare before after --unit ms --fail-if p95>+10%");
    assert!(
        status == 2
            && text
                .contains("MISSED: p95 > +10%: after: READ changed by 45 times, from 2.000 ms to 90.00 ms\n"),
        "{text}"
    );
}

#[test]
fn a_log_that_lacks_lines_says_so_and_decides_no_rule() {
    let here = tempfile::tempdir().unwrap();
    let run = Run::of("--lock none --nodes 2 --rate 50 --warm-up 0s --duration 2s --cool-down 0s");
    let whole = fs::read_to_string(run.folder().join("intervals.hlog")).unwrap();
    let last = whole.lines().rfind(|line| line.starts_with(|c: char| c.is_ascii_digit())).unwrap();
    fs::write(here.path().join("cut.hlog"), whole.replace(last, "")).unwrap();
    fs::write(here.path().join("whole.hlog"), whole).unwrap();
    let (status, text) =
        loadgen_in(here.path(), "compare whole.hlog cut.hlog --tag acquire --fail-if p50>+10%");
    assert!(status == 4 && text.contains("the file has only"), "{text}");
    assert!(
        text.contains("| difference") && text.contains(" samples, so lines are missing (cut.hlog"),
        "{text}"
    );
    assert_eq!(text.matches("may be off").count(), 1, "{text}");
}

#[test]
fn the_logs_of_two_runs_lead_with_their_acquisitions_under_short_names() {
    let here = tempfile::tempdir().unwrap();
    let run = Run::of("--lock none --nodes 2 --rate 50 --warm-up 0s --duration 1s --cool-down 0s");
    for side in ["runs/before/one", "runs/after/one"] {
        copy_run(&run, &here.path().join(side), |_| {});
    }
    let files = "compare runs/before/one/intervals.hlog runs/after/one/intervals.hlog";
    let [brief, verbose, json] =
        ["", "-v", "--json"].map(|more| loadgen_in(here.path(), &format!("{files} {more}")).1);
    assert!(
        brief.starts_with("p50: ") && brief.contains("| after: acquire") && !brief.contains(": hold"),
        "{brief}"
    );
    assert!(verbose.contains("| after: hold"), "{verbose}");
    assert_eq!(figure(&json, "runs/after/one/intervals.hlog: acquire", "p50")["unit"], "us");
}
