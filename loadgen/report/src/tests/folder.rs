use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use loadgen_record::{
    ExtraFiles, FaultLine, Phase, Record, Timeline, Violations, check_writable, folder_name, read_run,
    rfc3339, write_folder,
};

use super::{run, started, timeline};
use crate::page::run_page;
use crate::save_run;

fn names(folder: &Path) -> Vec<String> {
    let mut names: Vec<_> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

fn files(text: &str) -> Vec<(String, Vec<u8>)> {
    vec![("run.json".to_owned(), text.as_bytes().to_owned())]
}

#[test]
fn a_folder_is_named_after_its_run() {
    assert_eq!(folder_name(started(), "gc-pause", "quorum", 7), "20261122T122153Z-gc-pause-quorum-7");
    assert_eq!(
        folder_name(started(), "../my faults.toml", "setnx", 7),
        "20261122T122153Z-..-my-faults.toml-setnx-7"
    );
    assert_eq!(rfc3339(started()), "2026-11-22T12:21:53Z");
    let beyond_any_calendar = SystemTime::UNIX_EPOCH + Duration::from_secs(u64::from(u32::MAX) * 1_000);
    assert_eq!(rfc3339(beyond_any_calendar), "1970-01-01T00:00:00Z");
}

#[test]
fn a_saved_run_is_read_back_as_it_was() {
    let results = tempfile::tempdir().unwrap();
    let fault = FaultLine {
        fault: "pause-node".to_owned(),
        target: "node 5".to_owned(),
        detail: String::new(),
        simulated: false,
        planned_start_ms: 1.0,
        planned_end_ms: 2.0,
        actual_start_ms: 1.5,
        actual_end_ms: None,
    };
    let mut record = Record {
        run: run(),
        started: started(),
        timeline: timeline(),
        perfect_queue: Timeline::default(),
        faults: vec![fault],
        violations: Violations::default(),
        extra: ExtraFiles::default(),
    };
    let folder = save_run(&mut record, results.path()).unwrap();
    assert_eq!(names(results.path()), ["20261122T122153Z-gc-pause-quorum-7"]);
    let files = [
        "acquire.hgrm",
        "faults.jsonl",
        "hold.hgrm",
        "intervals.hlog",
        "report.html",
        "run.json",
        "violations.json",
    ];
    assert_eq!(names(&folder), files);
    let back = Record::read(&folder).unwrap();
    assert_eq!(
        (&back.run, &back.faults, &back.violations),
        (&record.run, &record.faults, &record.violations)
    );
    assert_eq!(back.timeline.latency(Phase::Acquire), record.timeline.latency(Phase::Acquire));
    assert_eq!(read_run(&folder.join("run.json")).unwrap(), run());
}

#[test]
fn a_folder_of_the_first_release_opens() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../verify/released/e3ac7e3/data/run");
    let record = Record::read(&folder).unwrap();
    assert_eq!((record.run.granted, record.run.contention.retries_per_grant.is_some()), (149, true));
    assert_eq!((&record.run.contention.met_a_holder, &record.run.safety.done_twice), (&None, &None));
    assert!(record.timeline.latency(Phase::Acquire).count > 0 && !record.violations.violations.is_empty());
    assert!(run_page(&record).contains("SET NX + bare DEL, scenario gc-pause"));
}

#[test]
fn what_an_editor_did_to_run_json_is_no_damage() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("run.json");
    let text = format!("\u{feff}{}", serde_json::to_string(&run()).unwrap());
    fs::write(&file, &text).unwrap();
    assert_eq!(read_run(folder.path()).unwrap(), run(), "a byte-order mark");
    fs::write(&file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    assert_eq!(read_run(folder.path()).unwrap(), run(), "UTF-16");
    fs::write(&file, b"{\"scenario\": \"K\xf6ln\"}").unwrap();
    let error = read_run(folder.path()).unwrap_err().to_string();
    assert!(error.ends_with("run.json: it is not UTF-8: save it in that encoding"), "{error}");
}

#[test]
fn damaged_and_foreign_files_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("run.json");
    let error = |text: &str| {
        fs::write(&file, text).unwrap();
        read_run(folder.path()).unwrap_err().to_string()
    };
    assert!(read_run(folder.path()).unwrap_err().to_string().contains("name the folder of a run"));
    assert!(error("{").contains("run.json is damaged: "));
    assert!(error(r#"{"schema": 2, "lock": "quorum"}"#).contains("run.json is damaged: missing field"));
    assert!(
        error(r#"{"schema": 1, "novelty": true}"#).contains("has schema 1, and this program reads schema 2")
    );
}

#[test]
fn namesakes_are_numbered_and_never_overwritten() {
    let results = tempfile::tempdir().unwrap();
    for (text, expected) in [("one", "run"), ("two", "run-2"), ("three", "run-3")] {
        let folder = write_folder(results.path(), "run", &files(text), Vec::new()).unwrap();
        assert_eq!(folder, results.path().join(expected));
        assert_eq!(fs::read_to_string(folder.join("run.json")).unwrap(), text);
    }
    assert_eq!(fs::read_to_string(results.path().join("run/run.json")).unwrap(), "one");
}

#[test]
fn a_run_that_cannot_be_written_leaves_nothing() {
    let results = tempfile::tempdir().unwrap();
    let mut impossible = files("first");
    impossible.push(("no/such/folder".to_owned(), Vec::new()));
    let error = write_folder(results.path(), "run", &impossible, Vec::new()).unwrap_err();
    assert!(error.to_string().contains("cannot write no/such/folder into "), "{error}");
    assert!(names(results.path()).is_empty(), "{:?}", names(results.path()));
}

#[test]
fn the_folder_is_for_others_too() {
    let results = tempfile::tempdir().unwrap();
    let neighbour = results.path().join("made-by-mkdir");
    fs::create_dir(&neighbour).unwrap();
    let folder = write_folder(results.path(), "run", &files(""), Vec::new()).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode();
    assert_eq!(mode(&folder), mode(&neighbour));
}

#[test]
fn the_results_folder_is_tried_before_a_run() {
    let parent = tempfile::tempdir().unwrap();
    let results = parent.path().join("deep/results");
    check_writable(&results).unwrap();
    assert!(names(&results).is_empty(), "the trial leaves nothing");
}

#[test]
fn an_unwritable_results_folder_is_named_with_the_remedy() {
    let parent = tempfile::tempdir().unwrap();
    let file = parent.path().join("results");
    fs::write(&file, "in the way").unwrap();
    for error in
        [check_writable(&file).unwrap_err(), write_folder(&file, "run", &files(""), Vec::new()).unwrap_err()]
    {
        let text = error.to_string();
        assert!(text.contains(&format!("cannot write results into {}", file.display())), "{text}");
        assert!(text.ends_with("name another folder with --out"), "{text}");
    }
}
