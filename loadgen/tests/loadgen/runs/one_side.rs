//! Rules with a fixed bound, on a single file or folder.

use std::fs;

use super::comparisons::table;
use super::loadgen_in;

#[test]
fn a_fixed_bound_judges_every_histogram_of_a_single_file() {
    let here = tempfile::tempdir().unwrap();
    let (fast, slow) = (table(1, 2), table(50, 90));
    for (name, tables) in [("one", vec![&*slow]), ("first", vec![&slow, &fast]), ("last", vec![&fast, &slow])]
    {
        fs::write(here.path().join(name), tables.concat()).unwrap();
    }
    let compare = |rest: &str| loadgen_in(here.path(), &format!("compare --unit ms {rest}"));
    for files in ["one", "first", "last", "one one one --sum"] {
        let (status, text) = compare(&format!("{files} --fail-if p99>12ms"));
        assert!(status == 2 && text.contains("has 90.00 ms"), "{files}: {text}");
        assert_eq!(compare(&format!("{files} --fail-if p99>91ms")).0, 0, "{files}");
    }
    for rule in ["", "--fail-if p99>+10%"] {
        assert_eq!(compare(&format!("one {rule}")).0, 1, "there is nothing to compare it with");
    }
}

#[test]
fn a_fixed_bound_judges_the_acquisitions_in_the_log_of_a_run() {
    let run = crate::Run::of("--lock none --nodes 2 --rate 100 --warm-up 0s --duration 1s --cool-down 0s");
    let log = fs::read_to_string(run.folder().join("intervals.hlog")).unwrap();
    let undisturbed: Vec<&str> = log.lines().filter(|line| !line.starts_with("#[Valid")).collect();
    fs::write(run.folder().join("a.hlog"), undisturbed.join("\n") + "\n").unwrap();
    for tag in ["", "--tag acquire"] {
        let (status, text) = loadgen_in(&run.folder(), &format!("compare a.hlog {tag} --fail-if p50<100s"));
        assert!(status == 2 && text.contains("ms: a.hlog: acquire has "), "{text}");
    }
}

#[test]
fn the_baseline_within_a_single_folder_is_not_spared_in_silence() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("a.hgrm"), table(50, 90)).unwrap();
    fs::write(here.path().join("b.hgrm"), table(1, 2)).unwrap();
    let compare =
        |paths: &str| loadgen_in(here.path(), &format!("compare {paths} --unit ms --fail-if p99>12ms"));
    let (status, text) = compare(".");
    assert!(status == 0 && text.contains("not checked: p99 > 12.00 ms: a.hgrm is the baseline"), "{text}");
    assert!(!compare("a.hgrm b.hgrm").1.contains("not checked"), "the user has chosen that baseline");
}
