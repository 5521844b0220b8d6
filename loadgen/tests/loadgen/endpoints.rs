//! `--endpoints`: servers that run already, and that others may use too.

use std::time::Duration;

use crate::{Run, command, count};
use leasehold::{Client, admin};
use leasehold_test_servers::{Server, ServerOptions};

const SHORT: &str = "run --nodes 2 --rate 20 --warm-up 0s --duration 1s --cool-down 0s";

#[test]
#[ignore = "trial: make trials"]
fn every_lock_takes_the_clients_spellings_and_its_password() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("a.sock").display().to_string();
    let options = [
        ServerOptions::default().setting("unixsocket", &socket),
        ServerOptions::default(),
        ServerOptions::default(),
    ];
    let servers = options.map(|options| Server::start(options).unwrap());
    for server in &servers {
        server.command(&["CONFIG", "SET", "requirepass", "s3,c%ret"]).unwrap();
    }
    let [_, b, c] = servers.each_ref().map(Server::port);
    let urls = format!("unix://{socket};VALKEY://localhost:{b}/0,redis://:s3,c%ret@127.0.0.1:{c}");
    for lock in ["rslock", "setnx"] {
        let mut run = command(&format!("{SHORT} --lock {lock} --endpoints {urls}"));
        let run = Run::with(run.env("LEASEHOLD_PASSWORD", "s3,c%ret"));
        run.assert_complete();
        assert!(!run.stderr.contains("is down"), "{}", run.stderr);
        assert!(
            !format!("{} {}", run.json, run.stderr).contains("c%"),
            "{} {}",
            run.json["command"],
            run.stderr
        );
    }
}

#[test]
#[ignore = "trial: make trials"]
fn the_variables_do_not_apply_to_servers_that_loadgen_starts() {
    let run =
        Run::with(command(SHORT).env("LEASEHOLD_PASSWORD", "other").env("LEASEHOLD_NAMESPACE", "no good"));
    run.assert_complete();
}

#[test]
#[ignore = "trial: make trials"]
fn a_run_stays_out_of_the_names_and_the_namespace_of_others() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let hold = |namespace: &str, name: &str| {
        runtime.block_on(async {
            let builder =
                Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(10));
            let builder = builder.namespace(namespace);
            admin::declare_new(builder.clone()).await.unwrap();
            let client = builder.connect().await.unwrap();
            (client.lease(name).acquire().await.unwrap(), client)
        })
    };
    let _held = [hold("lh", "loadgen:txn:0"), hold("lh:staging", "txn:0")];
    let args = format!("{SHORT} --keys 1 --wait 1s --endpoints {}", server.url());
    let staging = Run::with(command(&args).env("LEASEHOLD_NAMESPACE", "lh:staging"));
    staging.assert_complete();
    assert_eq!(count(&Run::with(&mut command(&args)).json["granted"]), 0, "its name there is loadgen:txn:0");
}

#[test]
#[ignore = "trial: make trials"]
fn the_servers_errors_are_quoted_and_held_means_held() {
    let server = Server::start(ServerOptions::default()).unwrap();
    server.command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    let args = |lock| format!("{SHORT} --lock {lock} --wait 50ms --endpoints {}", server.url());
    for lock in ["setnx", "lease"] {
        let run = Run::with(&mut command(&args(lock)));
        let cause = &run.json["failures"]["causes"][0];
        assert!(cause["cause"].as_str().unwrap().starts_with("OOM"), "{cause}");
        assert_eq!(cause["reason"], "refused");
    }
    let refused = command(&args("rslock")).arg("--out").arg(server.dir()).output().unwrap();
    assert!(crate::text(&refused.stderr).contains("maxmemory"), "{refused:?}");
}

#[test]
#[ignore = "trial: make trials"]
fn rslock_does_not_call_a_dead_majority_held() {
    let scenario = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let fault = r#"fault = [{ kind = "kill-endpoint", endpoints = [1, 2], data = "keep", start = "0s", length = "1s" }]"#;
    std::fs::write(&scenario, fault).unwrap();
    let run =
        Run::with(command(&format!("{SHORT} --lock rslock --wait 50ms --scenario")).arg(scenario.path()));
    assert!(count(&run.json["failed"]["held_or_unreachable"]) > 0);
    assert!(run.json["failed"]["held"].is_null());
    assert!(run.json["failures"]["causes"].to_string().contains("refused"), "{}", run.json["failures"]);
}

#[test]
#[ignore = "trial: make trials"]
fn the_servers_own_processor_time_is_told_apart_from_that_of_other_programs() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let used_s = || {
        let info = server.command(&["INFO", "cpu"]).unwrap().to_string();
        let fields = info.split_whitespace().filter_map(|field| field.split_once(':'));
        let own = fields.filter(|(name, _)| ["used_cpu_sys", "used_cpu_user"].contains(name));
        own.map(|(_, seconds)| seconds.parse::<f64>().unwrap()).sum::<f64>()
    };
    let before_s = used_s();
    let run = Run::with(&mut command(&format!("{SHORT} --lock setnx --endpoints {}", server.url())));
    let usage = &run.json["usage"];
    let told_s = usage["server_cpu_s"].as_f64().unwrap();
    assert!(0.0 < told_s && told_s < used_s() - before_s, "{usage}");
    assert_eq!(usage["busiest_server_cpu_s"], told_s, "there is only one");
    assert_eq!(usage["others_share"].is_number(), cfg!(target_os = "linux"));
    assert_eq!(usage["steal_share"].is_number(), cfg!(target_os = "linux"));
    assert!(!run.json["invalid_because"].to_string().contains("other processes"));
}

#[test]
#[ignore = "trial: make trials"]
fn servers_without_a_set_get_none_and_keep_no_key_of_the_run() {
    let options = || ServerOptions::default().setting("repl-diskless-sync-delay", "0");
    let [plain, primary, replica] = [(); 3].map(|()| Server::start(options()).unwrap());
    replica.follow(&primary).unwrap();
    for server in [plain, primary] {
        let run = Run::with(&mut command(&format!("{SHORT} --endpoints {}", server.url())));
        run.assert_complete();
        assert!(
            run.json["namespace"].as_str().unwrap().starts_with("lh:loadgen-")
                && run.json["auto_create"].is_null()
        );
        assert!(server.says("GET lh:member", " set=- "));
        assert_eq!(server.ask("KEYS *").unwrap(), "[lh:member]");
        // A server that names another set hides the advice to create one.
        assert!(!server.says("FCALL lh_join 0 lh@0 look", "loadgen-"));
    }
    assert_eq!(Run::with(&mut command(SHORT)).json["auto_create"], true);
}
