//! Tests processes whose log blocks or panics: the lease survives, or its holder is notified before anybody
//! else gets it.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod common;

use std::io::{self, BufRead as _, BufReader, Write};
use std::process::{Child, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, thread};

use leasehold::{AcquireError, ClientBuilder, LossReason, RunOutcome};
use leasehold_test_servers::{RedisServers, isolated};
use tokio::sync::mpsc;

const TTL: Duration = Duration::from_secs(2);

/// A writer or logger that always panics.
struct Panics;

impl Write for Panics {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        panic!("the log is broken")
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A logger of the crate `log`.
struct Logger<W>(fn() -> W);

impl<W: Write> log::Log for Logger<W> {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.level() <= log::Level::Warn
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            writeln!((self.0)(), "{}", record.args()).unwrap();
        }
    }

    fn flush(&self) {}
}

fn set_logger(logger: &'static dyn log::Log) {
    log::set_logger(logger).unwrap();
    log::set_max_level(log::LevelFilter::Warn);
}

fn now_us() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros()
}

/// A process that works under a lease and reports on standard output. Nobody reads its standard error.
struct Holder {
    process: Child,
    lines: mpsc::UnboundedReceiver<String>,
    said: Vec<String>,
    /// Keeps the pipe open.
    _log: io::PipeReader,
}

impl Holder {
    /// Starts the process, and waits until it holds the lease.
    async fn start(servers: &RedisServers, log: &str) -> Self {
        let (reader, mut writer) = io::pipe().unwrap();
        let process = isolated(env::current_exe().unwrap())
            .args(["--exact", "helper::holds_and_logs", "--ignored", "--nocapture"])
            .env("LEASEHOLD_TEST_LOG", log)
            // Otherwise the first line, about servers without a disk, comes before the lease.
            .env("LEASEHOLD_AUTO_CREATE", "off")
            .env("LEASEHOLD_ENDPOINTS", servers.urls().join(","))
            .stdout(Stdio::piped())
            .stderr(writer.try_clone().unwrap())
            .spawn();
        // Fill the pipe before the first log line. This thread ends when the reader is dropped.
        thread::spawn(move || writer.write_all(&[b'\n'; 1 << 20]));
        let mut process = process.unwrap();
        let output = BufReader::new(process.stdout.take().unwrap()).lines();
        let (sender, lines) = mpsc::unbounded_channel();
        thread::spawn(move || output.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut holder = Self { process, lines, said: Vec::new(), _log: reader };
        holder.hears("held").await;
        holder
    }

    /// Waits until the process has reported `word`, and returns the rest of the line.
    async fn hears(&mut self, word: &str) -> String {
        let word = format!("holder: {word}");
        let said = async {
            loop {
                if let Some((_, rest)) = self.said.iter().find_map(|line| line.split_once(&word)) {
                    return rest.trim().to_owned();
                }
                let line = self.lines.recv().await.expect("the holder has ended");
                println!("{line}");
                self.said.push(line);
            }
        };
        common::soon(&word, said).await
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        // Print the remaining lines, to explain a failed test.
        while let Ok(line) = self.lines.try_recv() {
            println!("{line}");
        }
    }
}

/// Checks that a process with this kind of log keeps its lease when one endpoint dies.
async fn keeps_its_lease(log: &str) {
    let mut servers = common::servers().await;
    let mut holder = Holder::start(&servers, log).await;
    servers.server(0).kill().unwrap();
    let rival = common::client_of(&servers, 2).await;
    // Twice as long as the lease lasts without a renewal.
    let refused = rival.lease("job").wait(TTL * 2).acquire().await;
    assert!(matches!(refused, Err(AcquireError::Held { .. })), "{log}: {refused:?}");
    holder.hears("done").await;
}

#[tokio::test]
async fn a_subscriber_that_blocks_costs_no_lease() {
    keeps_its_lease("subscriber blocks").await;
}

#[tokio::test]
async fn a_subscriber_that_panics_costs_no_lease() {
    keeps_its_lease("subscriber panics").await;
}

#[tokio::test]
async fn a_logger_that_panics_costs_no_lease() {
    keeps_its_lease("logger panics").await;
}

#[tokio::test]
async fn where_a_logger_blocks_the_holder_is_told_before_another_has_the_lease() {
    let mut servers = common::servers().await;
    let mut holder = Holder::start(&servers, "logger blocks").await;
    servers.server(0).kill().unwrap();
    let rival = common::client_of(&servers, 2).await;
    let lease = common::soon("the lease", rival.lease("job").wait(TTL * 4).acquire()).await.unwrap();
    let granted_us = now_us();
    // Work that watches a cancellation token is notified too.
    holder.hears("warned").await;
    holder.hears("cancelled").await;
    let told = holder.hears("lost").await;
    let (told_us, reason) = told.split_once(' ').unwrap();
    assert_eq!(reason, LossReason::Expired.to_string());
    assert!(told_us.parse::<u128>().unwrap() < granted_us, "it was told after another had the lease");
    assert!(lease.is_valid());
}

mod helper {
    use super::*;

    /// The other process. It does nothing unless a [`Holder`] starts it.
    #[test]
    #[ignore = "helper: other tests start it"]
    fn holds_and_logs() {
        let Ok(log) = env::var("LEASEHOLD_TEST_LOG") else { return };
        match log.as_str() {
            "subscriber blocks" => tracing_subscriber::fmt().with_writer(io::stderr).init(),
            "subscriber panics" => tracing_subscriber::fmt().with_writer(|| Panics).init(),
            "logger blocks" => set_logger(&Logger(io::stderr)),
            "logger panics" => set_logger(&Logger(|| Panics)),
            _ => unreachable!("{log}"),
        }
        // On standard error, the panic message would also block.
        std::panic::set_hook(Box::new(|panic| println!("holder: {panic}")));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(async {
            let patient = common::REQUEST_TIMEOUT * 5;
            let client = ClientBuilder::from_env().unwrap().connect_timeout(patient).connect().await.unwrap();
            client.wait_until_all_vote(patient).await.unwrap();
            let work = client.lease("job").ttl(TTL).run(|lease| async move {
                println!("holder: held");
                let cancelled = lease.cancellation_token();
                tokio::spawn(async move {
                    cancelled.cancelled().await;
                    println!("holder: cancelled");
                });
                let warned = lease.expiring_soon();
                tokio::spawn(async move {
                    warned.await;
                    println!("holder: warned");
                });
                tokio::time::sleep(TTL * 3).await;
            });
            match work.await.unwrap() {
                RunOutcome::Done { .. } => println!("holder: done"),
                RunOutcome::Lost(reason) => println!("holder: lost {} {reason}", now_us()),
            }
            std::future::pending::<()>().await;
        });
    }
}
