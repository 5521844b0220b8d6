//! Tests that a signal which the user's threads have blocked cannot end the process through a thread of the client.

use std::fs;
use std::path::Path;

use crate::common;

/// The name of a thread, and the signals that it blocks.
fn status(thread: &Path) -> Option<(String, u64)> {
    let status = fs::read_to_string(thread.join("status")).ok()?;
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    Some((field("Name:")?.to_owned(), u64::from_str_radix(field("SigBlk:")?, 16).ok()?))
}

#[tokio::test]
async fn the_threads_of_a_client_block_signals_and_its_caller_does_not() {
    let own = || status(Path::new("/proc/thread-self")).unwrap();
    let before = own();
    let (_servers, _client) = common::connected().await;
    assert_eq!(own(), before);

    let threads = fs::read_dir("/proc/self/task").unwrap().filter_map(|entry| status(&entry.ok()?.path()));
    let names = ["leasehold", "leasehold-calls", "leasehold-watch"];
    let ours: Vec<_> = threads.filter(|(name, _)| names.contains(&name.as_str())).collect();
    assert!(ours.len() >= names.len(), "{ours:?}");
    for (name, mask) in ours {
        let is_blocked = |signal: i32| mask >> (signal - 1) & 1 == 1;
        assert!(
            [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGALRM].into_iter().all(is_blocked),
            "{name}"
        );
        assert!(!is_blocked(libc::SIGSEGV), "{name} could not report a stack overflow");
    }
}
