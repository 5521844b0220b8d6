//! The scenario files and run folders of every release open.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::{command, loadgen, text};

/// The file or folder with this name, of each release that has one.
fn frozen(name: &str) -> Vec<PathBuf> {
    let releases = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../verify/released")).unwrap();
    releases
        .map(|release| release.unwrap().path().join("data").join(name))
        .filter(|path| path.exists())
        .collect()
}

#[test]
fn every_scenario_file_is_read_whole() {
    let files = frozen("scenario.toml");
    assert!(files.len() >= 8, "{files:?}");
    for file in files {
        let read = loadgen_engine::scenario::Scenario::read(&file);
        assert!(read.is_ok(), "{}: {read:?}", file.display());
    }
}

#[test]
fn every_run_folder_gives_its_counts_and_its_page() {
    let folders = frozen("run");
    assert!(folders.len() >= 3, "{folders:?}");
    for folder in folders {
        let run: Value = serde_json::from_slice(&fs::read(folder.join("run.json")).unwrap()).unwrap();
        let here = tempfile::tempdir().unwrap();
        let page = here.path().join("page.html");
        let output = command("compare --html").arg(&page).args([&folder, &folder]).output().unwrap();
        assert!(output.status.success() && page.exists(), "{}", text(&output.stderr));
        let table = text(&loadgen(&format!("compare --csv {0} {0}", folder.display())).stdout);
        let granted =
            table.lines().find(|row| row.contains("\"granted\"")).unwrap_or_else(|| panic!("{table}"));
        assert!(granted.contains(&format!(",{},", run["granted"])), "{granted}");
    }
}
