//! The metrics of a run in progress, as Prometheus reads them.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use crate::{PAUSES, command};
use leasehold_test_servers::Tool;

/// Long enough for several requests. The test ends the run when it is done.
const LONG: &str =
    "run --memory --nodes 8 --rate 200 --keys 8 --hold 5ms --warm-up 100ms --duration 60s --metrics 0";

/// Returns the head and the body of the response.
fn ask(address: &str, path: &str) -> std::io::Result<(String, String)> {
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or(ErrorKind::UnexpectedEof)?;
    Ok((head.to_ascii_lowercase(), body.to_owned()))
}

/// A sample of the quorum lock.
fn value(text: &str, name: &str) -> f64 {
    let labelled = format!("{name}{{lock=\"quorum\"}}");
    let name = if name.contains('{') { name } else { &labelled };
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {name}:\n{text}")).parse().unwrap()
}

/// The verdict of promtool. `None` if it is not installed.
fn lint(text: &str) -> Option<Result<(), String>> {
    let mut promtool = Command::new(Tool::Promtool.or_skip()?)
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    promtool.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = promtool.wait_with_output().unwrap();
    let told = [output.stdout, output.stderr].concat();
    Some(if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&told).into_owned()) })
}

#[test]
#[ignore = "trial: make trials"]
fn a_run_tells_prometheus_how_it_goes() {
    let _machine = crate::machine();
    let results = tempfile::tempdir().unwrap();
    let mut run = command(&format!("{LONG} {PAUSES}"));
    run.arg("--out").arg(results.path()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut run = run.spawn().unwrap();
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    let told = lines.find(|line| line.starts_with("metrics: ")).unwrap();
    let address = told.split_once("http://").unwrap().1.strip_suffix("/metrics").unwrap().to_owned();
    assert!(address.starts_with("127.0.0.1:"), "nobody else can reach it: {address}");
    // Once the first progress line appears, there are figures for whole seconds.
    lines.find(|line| line.contains("s left |")).unwrap();
    let (head, text) = ask(&address, "/metrics").unwrap();
    let (other, _) = ask(&address, "/").unwrap();
    run.kill().unwrap();
    run.wait().unwrap();

    assert!(
        head.starts_with("http/1.1 200") && head.contains("content-type: text/plain; version=0.0.4"),
        "{head}"
    );
    assert!(other.starts_with("http/1.1 404"), "{other}");
    assert!(value(&text, "loadgen_grants_total") > 0.0);
    assert!(value(&text, "loadgen_sent_total") > 0.0);
    assert!(value(&text, "loadgen_offered_per_second") > 199.0);
    let acquired = value(&text, "loadgen_acquire_seconds_count");
    assert!(acquired > 0.0 && value(&text, "loadgen_acquire_seconds_sum") > 0.0);
    assert_eq!(value(&text, "loadgen_acquire_seconds_bucket{lock=\"quorum\",le=\"+Inf\"}"), acquired);
    assert_eq!(value(&text, "loadgen_exclusion_violations_total"), 0.0);
    assert!(text.contains("loadgen_run_info{lock=\"quorum\",scenario=\"pauses\"} 1"), "{text}");
    lint(&text).transpose().unwrap();
}

#[test]
#[ignore = "trial: make trials"]
fn the_last_scrape_has_the_final_counts() {
    let _machine = crate::machine();
    let results = tempfile::tempdir().unwrap();
    let mut run = command("run --json --memory --nodes 4 --rate 100 --warm-up 0s --duration 2s --metrics 0");
    run.arg("--out").arg(results.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut run = run.spawn().unwrap();
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    let told = lines.find(|line| line.starts_with("metrics: ")).unwrap();
    let address = told.split_once("http://").unwrap().1.strip_suffix("/metrics").unwrap().to_owned();
    let mut last = String::new();
    while run.try_wait().unwrap().is_none() {
        // The port is closed after the last scrape.
        last = ask(&address, "/metrics").map_or(last, |(_, text)| text);
        std::thread::sleep(std::time::Duration::from_millis(300));
    }
    let json: serde_json::Value = serde_json::from_reader(run.stdout.take().unwrap()).unwrap();
    assert_eq!(value(&last, "loadgen_sent_total"), json["attempted"].as_f64().unwrap());
}

#[test]
#[ignore = "trial: make trials"]
fn an_address_that_is_taken_is_named_before_anything_is_started() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let results = tempfile::tempdir().unwrap();
    let output = command(&format!("run --memory --metrics {address}"))
        .arg("--out")
        .arg(results.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains(&format!("--metrics {address}: ")) && !stderr.contains("lock on"), "{stderr}");
}
