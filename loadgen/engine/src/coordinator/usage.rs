//! Measures the resources that a run uses, and how busy other programs keep the machine.

use std::collections::BTreeMap;
use std::io::stderr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use loadgen_record::text::{Layout, MAY_BE_OFF, percent};
use loadgen_record::{OTHERS_SHARE_MAX, Usage};
use tokio::time::sleep;

use crate::coordinator::faults::proxies::Links;
use crate::coordinator::recorder::RunRecorder;
use crate::servers::{DockerTimes, ProcessorTimes, Servers};
use crate::system::clock::cpu_ns;
use crate::system::process::{Processors, rss_kib_max};

/// How long the machine is observed before a run.
const LOOK: Duration = Duration::from_millis(200);

/// What was used before the run.
pub(crate) struct UsageMeter {
    calls: Option<BTreeMap<String, u64>>,
    servers: Option<ProcessorTimes>,
    docker: Option<DockerTimes>,
    began: Instant,
    cpu_ns: u64,
    processors: Option<Processors>,
    request_bytes: Option<Vec<u64>>,
}

impl UsageMeter {
    pub(crate) async fn start(servers: &Servers, links: &Links) -> Self {
        Self {
            calls: servers.primary_calls().await,
            servers: servers.processor_times().await,
            docker: servers.docker_times(),
            began: Instant::now(),
            cpu_ns: cpu_ns(),
            processors: Processors::look(),
            request_bytes: links.request_bytes(servers.urls().len()),
        }
    }

    /// Looks at the machine before a command's first run, and warns if other programs keep it busy.
    pub(crate) async fn look(servers: &Servers, links: &Links, cores: u32) {
        static HAS_LOOKED: AtomicBool = AtomicBool::new(false);
        if servers.are_given() || HAS_LOOKED.swap(true, Ordering::Relaxed) {
            return;
        }
        let meter = Self::start(servers, links).await;
        sleep(LOOK).await;
        let usage = meter.split(servers, 0, 0.0, cores).await;
        if let Some(share) = usage.others_share.filter(|share| *share > OTHERS_SHARE_MAX) {
            let share = percent(Some(share));
            let warning = format!(
                "warning: other programs use {share} of the processor time; if they go on, times {MAY_BE_OFF}"
            );
            log!("{}", Layout::of(&stderr()).line(&warning));
        }
    }

    /// The resources used since the start.
    pub(crate) async fn stop(
        self,
        servers: &Servers,
        links: &Links,
        recorder: &RunRecorder,
        cores: u32,
    ) -> Usage {
        // Threads report the time and memory of the whole process, which must count only once.
        let workers = if servers.memory().is_some() { &[][..] } else { &recorder.usage };
        let workers_cpu_ns = workers.iter().map(|worker| worker.cpu_ns).sum();
        let rss_kib = rss_kib_max().unwrap_or(0) + workers.iter().map(|worker| worker.rss_kib).sum::<u64>();
        let sent = links.request_bytes(servers.urls().len()).zip(self.request_bytes.as_ref());
        // A cluster's endpoint may have moved to a server that has had fewer.
        let since = |(all, before): (&u64, &u64)| all.saturating_sub(*before);
        let times = self.split(servers, workers_cpu_ns, recorder.ended_servers_cpu_s, cores).await;
        let calls = servers.primary_calls().await.zip(self.calls);
        // A restart resets a server's count.
        let calls = calls
            .filter(|(all, before)| all.keys().eq(before.keys()) && times.busiest_server_cpu_s.is_some());
        Usage {
            primary_calls: calls.map(|(all, before)| {
                all.keys().cloned().zip(all.values().zip(before.values()).map(since)).collect()
            }),
            client_rss_mib: rss_kib as f64 / 1024.0,
            request_bytes: sent.map(|(all, before)| all.iter().zip(before).map(since).collect()),
            ..times
        }
    }

    /// Who has used the processors since the start.
    async fn split(
        &self,
        servers: &Servers,
        workers_cpu_ns: u64,
        ended_servers_cpu_s: f64,
        cores: u32,
    ) -> Usage {
        let client_cpu_s = (cpu_ns().saturating_sub(self.cpu_ns) + workers_cpu_ns) as f64 / 1e9;
        let (processors, elapsed_s) =
            (Processors::look().zip(self.processors), self.began.elapsed().as_secs_f64());
        let used = servers.processor_times().await.zip(self.servers.as_ref());
        let busiest_server_cpu_s = used.as_ref().and_then(|(after, before)| after.busiest_since(before));
        let used = used.map(|(after, before)| after.since(before));
        let docker_cpu_s =
            self.docker.as_ref().and_then(|before| Some(servers.docker_times()?.since(before)));
        let known_s = client_cpu_s
            + docker_cpu_s.unwrap_or(0.0)
            + used.map_or(0.0, |used| used.here_s)
            + ended_servers_cpu_s;
        let other_cpu_s = processors.map(|(after, before)| (after.used_s - before.used_s - known_s).max(0.0));
        // Servers that do not tell their time would count as a disturbance.
        let is_known = servers.urls().is_empty() || used.is_some();
        let others_share = processors
            .zip(other_cpu_s)
            .filter(|_| is_known)
            .map(|((now, _), other_s)| disturbed(other_s / elapsed_s, now.count, cores));
        let steal_share = processors.map(|(after, before)| {
            (after.steal_s - before.steal_s) / elapsed_s / f64::from(after.count.max(1))
        });
        let machine_share = processors
            .map(|(after, before)| disturbed((after.used_s - before.used_s) / elapsed_s, after.count, cores));
        let server_cpu_s = used.map(|used| used.all_s + ended_servers_cpu_s);
        Usage {
            client_cpu_s,
            server_cpu_s,
            busiest_server_cpu_s,
            docker_cpu_s,
            other_cpu_s,
            others_share,
            steal_share,
            machine_share,
            ..Usage::default()
        }
    }
}

/// The share of this program's `cores` that others take, who keep `others` of all `processors` busy. A container may
/// use fewer processors than it runs on, and is disturbed once no more than these are left.
fn disturbed(others: f64, processors: u32, cores: u32) -> f64 {
    let spare = f64::from(processors.saturating_sub(cores));
    ((others - spare) / f64::from(cores)).clamp(0.0, 1.0)
}

#[cfg(test)]
mod tests {
    use super::disturbed;

    #[test]
    fn others_disturb_a_container_only_where_nothing_is_spare() {
        assert_eq!(disturbed(1.0, 2, 2), 0.5);
        assert_eq!(disturbed(40.0, 64, 2), 0.0);
        assert_eq!(disturbed(63.0, 64, 2), 0.5);
        assert_eq!(disturbed(1.0, 1, 1), 1.0, "with taskset, only the processors count that it leaves");
    }
}
