//! The metrics page, checked by Prometheus's own tool.

use std::io::Write as _;
use std::process::{Command, Stdio};

use leasehold::Client;
use leasehold::memory::MemoryEndpoints;
use leasehold_once::{Status, Statuses};
use leasehold_test_servers::Tool;

/// A status with figures for one type of work.
fn status(work: &'static str) -> Status {
    let mut status = Status::default();
    status.work = work;
    status.unfinished = 7;
    status
}

#[tokio::test]
#[ignore = "needs Prometheus: make test-once"]
async fn two_kinds_of_work_and_the_leases_share_a_page() {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let locks = Client::builder().memory(&endpoints).connect().await.unwrap();
    let page = format!("{}{}", locks.metrics(), Statuses::from([status("payments"), status("mails")]));
    for work in ["payments", "mails"] {
        assert!(page.contains(&format!("leasehold_once_unfinished{{work=\"{work}\"}} 7\n")), "{page}");
    }
    let Some(promtool) = Tool::Promtool.or_skip() else { return };
    let mut promtool =
        Command::new(promtool).args(["check", "metrics"]).stdin(Stdio::piped()).spawn().unwrap();
    promtool.stdin.take().unwrap().write_all(page.as_bytes()).unwrap();
    assert!(promtool.wait().unwrap().success());
}
