//! A command whose lease is renewed in time runs to its end.

use std::time::Duration;

use crate::support::Scene;

/// The watchdogs would act at 79 % of the TTL, just before the next regular look at the deadline.
#[test]
fn a_renewal_shortly_before_the_last_fifth_of_the_ttl_counts() {
    let scene = Scene::new();
    let mut job = scene.start(&["run", "job", "--ttl", "12s", "-c", "echo started; exec sleep 10"]);
    scene.servers.servers().iter().for_each(|server| server.pause().unwrap());
    std::thread::sleep(Duration::from_millis(8_400));
    scene.servers.servers().iter().for_each(|server| server.resume().unwrap());
    assert_eq!(job.wait().code(), Some(0));
}
