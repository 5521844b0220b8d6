//! Runs Prometheus with the rules that we ship.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold_test_servers::{Process, ReservedPort, Tool};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::http::Http;

const READY_WITHIN: Duration = Duration::from_secs(60);
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// A firing alert.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Alert {
    pub(super) job: String,
    pub(super) name: String,
    /// Whether the alert wakes somebody.
    pub(super) is_page: bool,
}

pub(super) struct Prometheus {
    process: Process,
    port: ReservedPort,
    http: Http,
}

impl Prometheus {
    /// Starts Prometheus with a separate job for each name and port.
    pub(super) async fn start(targets: &[(String, u16)], directory: &Path) -> Result<Self, Error> {
        let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/prometheus");
        // Use the intervals and rules that we ship, and replace only the targets.
        let config = std::fs::read_to_string(shipped.join("prometheus.yml"))?;
        let (head, _) = config.split_once("scrape_configs:").ok_or("prometheus.yml scrapes nothing")?;
        let rules = shipped.join("alerts.yml").canonicalize()?;
        let mut config = head.replace("[alerts.yml]", &format!("[{rules:?}]"));
        config.push_str("scrape_configs:\n");
        for (job, port) in targets {
            config.push_str(&format!(
                "  - job_name: {job}\n    static_configs: [{{ targets: ['127.0.0.1:{port}'] }}]\n"
            ));
        }
        let file = directory.join("prometheus.yml");
        std::fs::write(&file, config)?;
        let port = ReservedPort::free()?;
        let mut command = Command::new(Tool::Prometheus.find().ok_or_else(|| Tool::Prometheus.missing())?);
        command
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", directory.join("prometheus").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{}", port.number()))
            .stdin(Stdio::null());
        let process = Process::start_logged(command, &directory.join("prometheus.log"))?;
        let mut prometheus = Self { process, port, http: Http::new() };
        let end = Instant::now() + READY_WITHIN;
        while prometheus.firing().await.is_err() {
            if Instant::now() > end || prometheus.process.exit_status()?.is_some() {
                return Err(format!("prometheus does not answer:\n{}", prometheus.process.log_tail()).into());
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(prometheus)
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port.number())
    }

    pub(super) async fn firing(&self) -> Result<Vec<Alert>, Error> {
        let (_, reply): (_, Value) =
            self.http.get(&format!("{}/api/v1/alerts", self.url()), ANSWER_WITHIN).await?;
        let alerts = reply["data"]["alerts"].as_array().ok_or("prometheus returned no list of alerts")?;
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing").map(|alert| {
            let label = |name: &str| alert["labels"][name].as_str().unwrap_or_default().to_owned();
            Alert { job: label("job"), name: label("alertname"), is_page: label("severity") == "page" }
        });
        Ok(firing.collect())
    }
}

/// The queries of the shipped dashboard that return no data.
pub(super) async fn empty_panels(prometheus: &Prometheus) -> Result<Vec<String>, Error> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/grafana/dashboards/leasehold.json");
    let dashboard: Value = serde_json::from_str(&std::fs::read_to_string(file)?)?;
    let panels = dashboard["panels"].as_array().into_iter().flatten();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let mut empty = Vec::new();
    for query in targets.filter_map(|target| target["expr"].as_str()) {
        // Grafana does the same if all jobs are selected.
        let query = query.replace("$job", ".*");
        let encoded = percent_encoding::utf8_percent_encode(&query, percent_encoding::NON_ALPHANUMERIC);
        let url = format!("{}/api/v1/query?query={encoded}", prometheus.url());
        let (_, reply): (_, Value) = prometheus.http.get(&url, ANSWER_WITHIN).await?;
        let series = reply["data"]["result"].as_array();
        if !series.is_some_and(|series| series.iter().any(|one| one["value"][1] != "NaN")) {
            empty.push(query);
        }
    }
    Ok(empty)
}
