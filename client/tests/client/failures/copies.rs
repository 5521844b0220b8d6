//! Tests two servers with the same member's data: a copied folder, an upgrade that starts the new process
//! next to the old one, and a former replica.

use std::time::{Duration, Instant};

use leasehold::internal::admin;
use leasehold::{Client, ClientBuilder, Lease};
use leasehold_test_servers::{Data, Fsync, Persistence, Proxy, RedisServers, Server, ServerOptions};

use crate::common;

/// The set's longest TTL. A quarantine then lasts 5 s.
const TTL: Duration = Duration::from_secs(3);

async fn servers() -> RedisServers {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    let options = ServerOptions { persistence, ..ServerOptions::default() };
    let servers = RedisServers::start_with(options.setting("repl-diskless-sync-delay", "0")).unwrap();
    admin::declare_new(common::builder(&servers).max_ttl(TTL)).await.unwrap();
    servers
}

fn builder(urls: [String; 3]) -> ClientBuilder {
    let builder = Client::builder().endpoints(urls).max_ttl(TTL).ttl(TTL);
    builder.connect_timeout(Duration::from_secs(5)).request_timeout(Duration::from_millis(300))
}

/// Waits until the server is ready, like a health check.
async fn until_ready(server: &Server) {
    let is_ready = || server.command(&["FCALL", "lh_ready", "0"]).is_ok();
    common::eventually("it is ready", is_ready).await;
}

/// Some clients list the original, others the copy. The two other servers are paused in turn.
#[tokio::test(flavor = "multi_thread")]
async fn a_copied_data_folder_gives_no_second_vote() {
    let servers = servers().await;
    let copy = servers.servers()[0].copy().unwrap();
    let [_, second, third] = servers.servers();
    let old = builder(servers.urls()).connect().await.unwrap();
    common::ready(&old, 3).await;
    let urls = [copy.url(), second.url(), third.url()];
    admin::members(&builder(urls.clone())).await.unwrap();
    until_ready(&copy).await;

    let found = admin::diagnose(&builder(urls.clone())).await.unwrap();
    let told = found.iter().any(|finding| {
        let is_copy = finding.endpoint.as_deref() == Some(&format!("127.0.0.1:{}", copy.port()));
        is_copy && finding.is_fault && finding.finding.contains("a copy of its data")
    });
    assert!(told, "{found:#?}");

    third.pause().unwrap();
    let held = old.lease("job").acquire().await.unwrap();
    third.resume().unwrap();
    second.pause().unwrap();
    let new = builder(urls).connect().await;
    let second_holder = match &new {
        Ok(new) => new.lease("job").wait(TTL * 3).acquire().await.ok(),
        Err(_) => None,
    };
    assert!(second_holder.is_none() || !held.is_valid(), "two hold it: {held:?} {second_holder:?}");
    second.resume().unwrap();
    drop(old.lease("other").wait(TTL * 5).acquire().await.unwrap());
}

/// The address now leads to the new process, while connections to the old one last for some time. Nobody may
/// get a lease that another client holds, and the old process's clients go on with the other two servers.
#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_server_takes_the_place_of_an_old_process_that_still_runs() {
    let mut servers = servers().await;
    // One client's name service keeps giving the old answer.
    let [way, stale] = [(); 2].map(|()| Proxy::start(servers.servers()[0].port()).unwrap());
    let [_, second, third] = servers.urls();
    let urls = [way.url(), second.clone(), third.clone()];
    let old = common::connect(builder([stale.url(), second, third])).await;
    let kept = old.lease("kept").acquire().await.unwrap();

    let upgraded = servers.servers()[0].copy().unwrap();
    way.set_target(upgraded.port());
    let new = common::connect(builder(urls)).await;
    let begun = Instant::now();
    let mut before: Option<Lease> = None;
    kept.validate().await.unwrap();
    drop(kept);
    while begun.elapsed() < TTL * 2 {
        for (number, client) in [&old, &new].into_iter().enumerate() {
            let paused = &servers.servers()[1 + number];
            paused.pause().unwrap();
            if let Ok(lease) = client.lease("job").try_acquire().await {
                assert!(
                    before.as_ref().is_none_or(|before| !before.is_valid()),
                    "two hold it: {before:?} {lease:?}"
                );
                before = Some(lease);
            }
            paused.resume().unwrap();
        }
    }
    drop(before);
    let is_refused = || old.endpoints()[0].state.to_string().contains("given this server up");
    common::eventually("the old process is barred", is_refused).await;

    stale.set_target(upgraded.port());
    servers.server(0).kill().unwrap();
    common::ready(&old, 3).await;
    until_ready(&upgraded).await;
}

/// A member was briefly a replica of another one. It must get its own place back, and so must the other one
/// after it loses its data.
#[tokio::test(flavor = "multi_thread")]
async fn a_former_replica_and_its_master_both_come_back() {
    let mut servers = servers().await;
    let [replica, master, _] = servers.servers();
    replica.command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    let is_copied =
        || replica.command(&["INFO", "replication"]).unwrap().to_string().contains("master_link_status:up");
    common::eventually("it is a replica", is_copied).await;
    replica.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    // The master loses its data before any client has seen the copy.
    servers.server(1).restart(Data::Discard).unwrap();
    let client = builder(servers.urls()).auto_create(true).connect().await.unwrap();
    // A promoted replica waits for the longest TTL of any set.
    client.wait_until_all_vote(Duration::from_secs(90)).await.unwrap();
    // All three vote again, so the next failure is not an outage.
    servers.server(2).kill().unwrap();
    drop(client.lease("job").wait(Duration::from_secs(5)).acquire().await.unwrap());
}
