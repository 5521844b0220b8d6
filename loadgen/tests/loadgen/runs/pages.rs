//! The pages in a browser.

use std::path::Path;
use std::process::{Command, Stdio};

use leasehold_test_servers::Tool;

use super::{copy_run, loadgen_in, set_valid};
use crate::{PAUSES, Run, text};

/// The page as rendered by a browser, which must have nothing to complain of.
fn browse(browser: &Path, page: &Path) -> String {
    let profile = tempfile::tempdir().unwrap();
    let output = Command::new(browser)
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run"])
        .args(["--disable-background-networking", "--enable-logging=stderr", "--virtual-time-budget=2000"])
        .arg("--dump-dom")
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .arg(format!("file://{}", page.display()))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let log = text(&output.stderr);
    assert!(output.status.success() && !log.contains(":CONSOLE"), "{log}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "trial: make trials"]
fn a_browser_draws_the_charts_of_a_run_a_comparison_and_a_log() {
    let Some(browser) = Tool::Chromium.or_skip() else { return };
    let load = "--nodes 6 --rate 300 --keys 4 --hold 20ms --warm-up 200ms --duration 4s";
    let run = Run::of(&format!("--lock none --memory {PAUSES} {load}"));
    run.assert_complete();
    let here = tempfile::tempdir().unwrap();
    for (name, valid) in [("a", true), ("b", false)] {
        copy_run(&run, &here.path().join(name), |json| set_valid(json, valid));
    }
    for args in ["compare a b --html runs.html", "compare a b/intervals.hlog --tag hold --html logs.html"] {
        let (status, printed) = loadgen_in(here.path(), args);
        assert_eq!(status, 0, "{printed}");
    }
    let of_run = [
        "none was not safe.</h1>",
        "<span>p99</span>",
        "served",
        "fast",
        "safe",
        "stale writes accepted",
        "class=\"lifeline\"",
    ];
    let of_runs = [
        ">difference<",
        ">b*<",
        ">a: outcome of the acquisitions due in each second<",
        r#""name":"pause-node""#,
    ];
    for (page, charts, parts) in
        [("a/report.html", 3, &of_run[..]), ("runs.html", 4, &of_runs), ("logs.html", 1, &["a: hold"])]
    {
        let dom = browse(&browser, &here.path().join(page));
        assert_eq!(dom.matches("<canvas").count(), charts, "{page}");
        for part in parts {
            assert!(dom.contains(part), "{part} is not on {page}");
        }
    }
}
