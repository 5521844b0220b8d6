//! A call that a failed run refuses is no success.

use leasehold_test_servers::wait_until;

use crate::support::Scene;

const RETRY: &str = "leasehold run job --min-interval 1h -- echo ran";

#[test]
fn the_retry_of_a_failed_run_says_so_in_one_line() {
    let scene = Scene::new();
    assert_eq!(scene.run("leasehold run job --min-interval 1h -c 'exit 7'").0, 7);
    let (status, said) = scene.run("leasehold run job --min-interval 1h -E 0 -- echo ran");
    assert!(
        status == 122 && said.contains("has failed with status 7") && said.lines().count() == 1,
        "{status}: {said}"
    );
}

#[test]
fn a_run_counts_as_dead_only_once_its_lease_is_over() {
    let scene = Scene::new();
    let running =
        scene.start(&["run", "job", "--min-interval", "1h", "--ttl", "2s", "-c", "echo started; sleep 600"]);
    assert_eq!(scene.run(RETRY), (121, String::new()));
    running.signal("KILL");
    assert_eq!(scene.run("leasehold run job -- true").0, 0);
    let (status, said) = scene.run(RETRY);
    assert!(
        status == 122 && said.contains("recorded no end") && said.lines().count() == 1,
        "{status}: {said}"
    );
}

#[test]
fn a_run_that_has_just_succeeded_never_looks_dead() {
    let script = "for job in $(seq 20); do
            for _ in 1 2 3; do leasehold run job-$job --min-interval 1h -- true & done
            for call in $(jobs -p); do wait $call || test $? = 121; done
        done";
    assert_eq!(Scene::new().run(script), (0, String::new()));
}

#[test]
fn neither_an_earlier_failure_nor_a_dropped_lease_is_told() {
    let scene = Scene::new();
    assert_eq!(scene.run("leasehold run job --min-interval 1s -- false").0, 1);
    let failure =
        scene.servers.servers()[0].command(&["GET", "lh:run:job"]).unwrap().text().unwrap().to_owned();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = leasehold::Client::builder().endpoints(scene.servers.urls()).connect_lazy().unwrap();
        client.wait_until_ready(std::time::Duration::from_secs(20)).await.unwrap();
        let job = || client.lease("job").min_interval(std::time::Duration::from_secs(3_600)).acquire();
        while let Err(leasehold::AcquireError::RunFailed { left, .. }) = job().await {
            tokio::time::sleep(left).await;
        }
        client.shutdown(std::time::Duration::from_secs(20)).await;
    });
    assert_eq!(scene.run(RETRY), (121, String::new()));
    // As if the later run had not left its record.
    scene
        .servers
        .servers()
        .iter()
        .for_each(|server| drop(server.command(&["SET", "lh:run:job", &failure]).unwrap()));
    assert_eq!(scene.run(RETRY), (121, String::new()));
}

#[test]
fn the_advised_rerun_shows_in_the_status_and_still_refuses_late_calls() {
    let scene = Scene::new();
    assert_eq!(scene.run("leasehold run job --min-interval 1h -- false").0, 1);
    assert!(scene.run(RETRY).1.contains("stop all retries, and then run it once with --min-interval 1s"));
    // The rerun is refused for a second after the start, and a busy machine may take longer than that to connect.
    let rerun = "leasehold run job --min-interval 1s --wait 1m -- echo ran 2>/dev/null";
    wait_until("it has run", || scene.run(rerun) == (0, "ran\n".to_owned())).unwrap();
    // The rerun's own interval passes.
    let shown = scene.run("sleep 1; leasehold status job").1;
    let blocks = ["in 1 h at", "in 59 min", "in 58 min"]
        .iter()
        .any(|time| shown.contains(&format!("next start   {time}")));
    assert!(shown.contains("with status 0") && blocks, "{shown}");
    assert_eq!(scene.run(RETRY), (121, String::new()));
}
