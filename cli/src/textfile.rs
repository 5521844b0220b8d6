//! Writes a scheduled job's metrics to a file for Prometheus's node_exporter, because the job has ended long
//! before Prometheus could scrape it.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use leasehold::internal::prometheus::{self, Kind, Labels};

const SUCCESS: &str = "leasehold_job_last_success_timestamp_seconds";
const PERIOD: &str = "leasehold_job_period_seconds";
/// How often a job should succeed if nobody says so.
const DAY: Duration = Duration::from_secs(86_400);

/// Replaces the file atomically. After a failure, the file keeps the time of the last success. It always
/// keeps the period. A minimum interval is no period: it is much shorter.
pub(crate) fn write(path: &Path, name: &str, time: Duration, status: u8) -> io::Result<()> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let labels = [("name", name)];
    let old = fs::read_to_string(path).unwrap_or_default();
    let kept = |metric| {
        let value = old
            .lines()
            .find_map(|line| line.strip_prefix(metric)?.strip_prefix(&Labels(&labels).to_string()));
        value.map(|value| value.trim().to_owned())
    };
    let success = if status == 0 { Some(now.to_string()) } else { kept(SUCCESS) };
    let period = kept(PERIOD).unwrap_or_else(|| DAY.as_secs().to_string());
    let metrics = [
        (
            "leasehold_job_last_end_timestamp_seconds",
            "When the job ended last on this machine.",
            Some(now.to_string()),
        ),
        (SUCCESS, "When the job ended with status 0 last on this machine.", success),
        (
            "leasehold_job_last_duration_seconds",
            "How long the job ran.",
            Some(format!("{:.3}", time.as_secs_f64())),
        ),
        ("leasehold_job_last_exit_status", "The job's exit status.", Some(status.to_string())),
        (
            PERIOD,
            "How often the job should succeed on any machine: a day, unless this file had another period.",
            Some(period),
        ),
    ];
    let folder =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    // Use a different extension at first, because the exporter reads every `*.prom` file in this folder.
    let mut file = tempfile::Builder::new().prefix(".leasehold-").tempfile_in(folder)?;
    let mut text = String::new();
    for (metric, help, value) in metrics {
        if let Some(value) = value {
            let head = prometheus::head(&mut text, Kind::Gauge, metric, help);
            head.and_then(|()| prometheus::sample(&mut text, metric, &labels, value))
                .map_err(io::Error::other)?;
        }
    }
    file.write_all(text.as_bytes())?;
    // The exporter runs as a different user.
    file.as_file().set_permissions(Permissions::from_mode(0o644))?;
    file.persist(path)?;
    Ok(())
}
