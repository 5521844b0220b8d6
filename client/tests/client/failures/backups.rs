//! Tests backups with `redis-cli --rdb`, which make each server look like a master with a replica.

use std::process::Stdio;

use leasehold_test_servers::{RedisServers, ServerOptions, isolated};

use crate::common;
use crate::grants::Grants;

#[tokio::test(flavor = "multi_thread")]
async fn of_all_servers_at_once_change_nothing() {
    // An hour after the last replica, Redis frees its backlog and changes its replication id. Here, this
    // happens after a second.
    let options = ServerOptions::default().setting("repl-backlog-ttl", "1");
    let servers = RedisServers::start_with(options).unwrap();
    leasehold::admin::declare_new(common::builder(&servers)).await.unwrap();
    let client = common::client(&servers).await;
    let held = client.lease("held").acquire().await.unwrap();
    let grants = Grants::start(&client);

    let back_up = |server: &leasehold_test_servers::Server| {
        let port = server.port().to_string();
        let file = server.dir().join("backup.rdb");
        let command =
            isolated("redis-cli").args(["-p", &port, "--rdb"]).arg(file).stdout(Stdio::null()).spawn();
        command.unwrap()
    };
    for mut backup in servers.servers().each_ref().map(back_up) {
        assert!(backup.wait().unwrap().success());
    }
    let has_backlog = || {
        servers.servers().iter().any(|server| {
            let info = server.command(&["INFO", "replication"]).unwrap().to_string();
            info.contains("repl_backlog_active:1")
        })
    };
    common::eventually("the backlogs are freed", || !has_backlog()).await;

    let seen = grants.end().await;
    assert!(seen.grants > 0 && seen.refusals.is_empty(), "{seen:?}");
    held.validate().await.unwrap();
}
