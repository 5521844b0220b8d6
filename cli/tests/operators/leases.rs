//! The commands for a person on call: who holds a lease, how to revoke it, and what is wrong with the
//! endpoints.

use std::time::{Duration, Instant};

use leasehold::internal::admin;
use leasehold::{Client, LossReason};
use leasehold_test_servers::{Data, Delay, LinkDirection, LinkFault, Proxy, RedisServers, isolated};

use crate::servers::nearly_fill;
use crate::support::{Shell, Told as _};
use crate::{leasehold, text};

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_lease_is_found_and_taken_away() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    let builder =
        Client::builder().endpoints(servers.urls()).application("reports").ttl(Duration::from_secs(3));
    admin::declare_new(builder.clone()).await.unwrap();
    let client = builder.connect().await.unwrap();
    let held = client.lease("monthly-report").acquire().await.unwrap();
    // The holder identifies itself with its grant, and acquires the third lock a little later.
    for _ in 0..500 {
        if held.votes() == 3 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let all = leasehold(&["status"], &urls);
    let shown = text(&all);
    let process = format!("process {}", std::process::id());
    for part in
        ["monthly-report", "reports on ", &process, &held.fencing_token().to_string(), "3 of 3", "held"]
    {
        assert!(shown.contains(part), "{part:?} is missing: {shown}");
    }
    assert!(all.status.success());
    let one: serde_json::Value =
        serde_json::from_slice(&leasehold(&["status", "monthly-report", "--json"], &urls).stdout).unwrap();
    assert_eq!(one["leases"][0]["state"], "held");
    assert_eq!(one["leases"][0]["holder"]["process_id"], std::process::id());

    let revoked = leasehold(&["revoke", "monthly-report", "--reason", "it is stuck", "--wait"], &urls);
    assert!(revoked.status.success() && text(&revoked).contains("the lease has ended"), "{}", text(&revoked));
    assert_eq!(held.lost().await, LossReason::Revoked);
    let free = text(&leasehold(&["status", "monthly-report"], &urls));
    assert!(free.contains("nobody holds it"), "{free}");
    let again = leasehold(&["revoke", "monthly-report", "--reason", "it is stuck"], &urls);
    assert!(!again.status.success() && text(&again).contains("nobody is known to hold"), "{}", text(&again));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_no_advice_leads_away_from_the_lost_servers() {
    let mut servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    let builder = Client::builder().endpoints(servers.urls()).ttl(Duration::from_secs(30));
    admin::declare_new(builder.clone()).await.unwrap();
    let held = builder.connect().await.unwrap().lease("job").acquire().await.unwrap();
    let has_lock =
        |&at: &usize| servers.servers()[at].says("FCALL lh_copies 0 lh@0 0 lh:lock:", "lh:lock:job");
    let kept = (0..3).find(has_lock).unwrap();
    (0..3).filter(|&at| at != kept).for_each(|at| servers.server(at).kill().unwrap());

    let shell = Shell::new(urls);
    shell.fails("status").has("may be more: too few endpoints vote").lacks("--limit");
    shell.fails("revoke job --reason stuck").has("start the server").lacks("--holders");
    drop(held);
}

#[test]
fn the_doctor_finds_five_things_that_are_wrong_at_once() {
    let (mut servers, others) = (RedisServers::start().unwrap(), RedisServers::start().unwrap());
    let [one, two, three] = servers.urls();
    let [four, five, _] = others.urls();
    let all = [&*one, &two, &three, &four, &five].join(",");
    assert!(leasehold(&["members", "new", "--max-ttl", "5"], &all).status.success());
    let well = leasehold(&["doctor"], &all);
    assert!(well.status.success() && text(&well).contains("all endpoints vote"), "{}", text(&well));

    servers.server(0).kill().unwrap();
    servers.servers()[1].command(&["CONFIG", "SET", "min-replicas-to-write", "1"]).unwrap();
    servers.servers()[2].ask("FUNCTION FLUSH").unwrap();
    others.servers()[0].command(&["CONFIG", "SET", "requirepass", "word"]).unwrap();
    nearly_fill(&others.servers()[1]);

    let ill = leasehold(&["doctor", "--json"], &all);
    assert_eq!(ill.status.code(), Some(1), "{}", text(&ill));
    let report: serde_json::Value = serde_json::from_slice(&ill.stdout).unwrap();
    let findings = report["findings"].as_array().unwrap();
    let port = |server: &leasehold_test_servers::Server| format!("127.0.0.1:{}", server.port());
    let expected = [
        (port(&servers.servers()[0]), "refused", "start the server"),
        (port(&servers.servers()[1]), "NOREPLICAS", "min-replicas-to-write"),
        (port(&servers.servers()[2]), "it restarted", "wait"),
        // No majority is left that could accept it.
        (port(&servers.servers()[2]), "it is a new process", "let this client reach"),
        (port(&others.servers()[0]), "NOAUTH", "redis://USER:PASSWORD@HOST:PORT"),
        (port(&others.servers()[1]), "% full", "CONFIG SET maxmemory"),
    ];
    for (endpoint, finding, remedy) in &expected {
        let is_it = |found: &&serde_json::Value| {
            let has = |field: &str, part: &str| found[field].as_str().unwrap().contains(part);
            has("endpoint", endpoint) && has("finding", finding) && has("remedy", remedy)
        };
        assert!(findings.iter().any(|found| is_it(&found)), "{endpoint}: {finding}: {report:#}");
    }
    let faults = findings.iter().filter(|finding| finding["is_fault"] == true).count();
    assert_eq!(faults, expected.len(), "nothing else is wrong: {report:#}");
}

/// A second after it was opened, the client leaves a connection to a server that takes no writes. Over this link, the
/// doctor's second call is in flight then.
#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_names_the_refusal_for_which_it_left_a_connection() {
    let servers = RedisServers::start().unwrap();
    let server = &servers.servers()[0];
    let proxy = Proxy::start(server.port()).unwrap();
    let builder = Client::builder().endpoints([proxy.url()]).connect_timeout(Duration::from_secs(10));
    admin::declare_new(builder.clone()).await.unwrap();
    server.command(&["CONFIG", "SET", "min-replicas-to-write", "1"]).unwrap();
    proxy.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(Duration::from_millis(300))));

    let findings = admin::diagnose(&builder).await.unwrap();
    assert!(findings[0].finding.starts_with("NOREPLICAS"), "{findings:#?}");
}

#[test]
fn the_doctor_waits_until_all_endpoints_vote() {
    let servers = RedisServers::start().unwrap();
    let shell = Shell::new(servers.urls().join(","));
    shell.ok("members new --max-ttl 1");
    servers.servers()[0].ask("FUNCTION FLUSH").unwrap();
    shell.ok("doctor").has("all endpoints vote");
    // Two servers cannot copy from each other what both have forgotten.
    servers.servers()[..2].iter().for_each(|server| drop(server.ask("FUNCTION FLUSH").unwrap()));
    shell.fails("doctor").has("it restarted");
    shell.ok("doctor --wait").has("all endpoints vote");
}

#[test]
fn new_servers_are_told_from_servers_that_are_down() {
    let servers = RedisServers::start().unwrap();
    let report = text(&leasehold(&["doctor"], &servers.urls().join(",")));
    assert!(
        report.contains("it belongs to no set") && report.contains("leasehold members create"),
        "{report}"
    );
    assert!(report.ends_with("1 problem\n"), "{report}");
}

/// A member becomes the replica of another one, and is then detached.
#[test]
fn a_server_with_a_copy_of_anothers_data_gets_its_own_place_back() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new", "--max-ttl", "1"], &urls).status.success());
    let [copy, original, _] = servers.servers();
    original.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]).unwrap();
    copy.command(&["REPLICAOF", "127.0.0.1", &original.port().to_string()]).unwrap();
    let is_copied =
        || copy.command(&["INFO", "replication"]).unwrap().to_string().contains("master_link_status:up");
    let began = Instant::now();
    while !is_copied() {
        assert!(began.elapsed() < Duration::from_secs(30), "it was never copied");
        std::thread::sleep(Duration::from_millis(20));
    }
    copy.command(&["REPLICAOF", "NO", "ONE"]).unwrap();

    let report = text(&leasehold(&["doctor"], &urls));
    let found = format!("127.0.0.1:{}: it does not vote for", copy.port());
    assert!(report.contains(&found) && report.contains("1 problem"), "{report}");
    let later = leasehold(&["doctor", "--wait"], &urls);
    assert!(later.status.success(), "{}", text(&later));
}

#[test]
fn output_that_cannot_be_written_is_no_crash() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new"], &urls).status.success());
    let run = |arguments: &str| {
        let script = format!("set -o pipefail; {} {arguments}", env!("CARGO_BIN_EXE_leasehold"));
        isolated("bash").args(["-c", &script]).env("LEASEHOLD_ENDPOINTS", &urls).output().unwrap()
    };
    for command in ["status", "doctor", "members show"] {
        // `true` ends before the first line is printed.
        let closed = run(&format!("{command} | true"));
        assert_eq!((closed.status.code(), text(&closed).as_str()), (Some(0), ""), "{command}");
        let full = run(&format!("{command} >/dev/full"));
        assert!(
            full.status.code() == Some(1) && text(&full).contains("cannot write the output"),
            "{}",
            text(&full)
        );
    }
}

#[test]
fn one_server_behind_two_addresses_is_found() {
    let servers = RedisServers::start().unwrap();
    let [one, two, _] = servers.urls();
    let twin = one.replace("127.0.0.1", "localhost");
    let report = text(&leasehold(&["doctor"], &[one, two, twin].join(",")));
    assert!(
        report.contains("the same server") && report.contains("each vote needs a server of its own"),
        "{report}"
    );
}

/// No other client is running, so the command itself must give the endpoint its place back.
#[test]
fn a_server_that_comes_back_empty_is_waited_for_if_it_cannot_catch_up() {
    let mut servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new", "--max-ttl", "10"], &urls).status.success());
    servers.server(0).restart(Data::Discard).unwrap();
    servers.servers()[1].ask("FUNCTION FLUSH").unwrap();
    let report = text(&leasehold(&["doctor"], &urls));
    assert!(report.contains("wait") && !report.contains("forget"), "{report}");
    assert!(report.contains("it lost its data") && report.ends_with("2 problems\n"), "{report}");
    let later = leasehold(&["doctor", "--wait"], &urls);
    assert!(later.status.success() && text(&later).contains("waiting for 127.0.0.1:"), "{}", text(&later));
    let shown = text(&leasehold(&["members", "show"], &urls));
    assert!(shown.contains("3 of 3 members vote"), "{shown}");
}

#[test]
fn a_list_that_leaves_a_member_out_is_told() {
    let servers = RedisServers::start().unwrap();
    let [one, two, three] = servers.urls();
    assert!(leasehold(&["members", "new"], &[&*one, &two, &three].join(",")).status.success());
    let short = leasehold(&["doctor"], &[one, two].join(","));
    let missing = three.trim_start_matches("redis://");
    assert!(short.status.success(), "it is advice: {}", text(&short));
    assert!(
        text(&short).contains("2 of the set's 3 members are listed") && text(&short).contains(missing),
        "{}",
        text(&short)
    );
}

/// Findings and remedies may contain colons and semicolons, and must still be separated correctly.
#[test]
fn each_finding_is_whole_and_has_its_own_remedy() {
    let servers = RedisServers::start().unwrap();
    let [one, two, _] = servers.urls();
    assert!(leasehold(&["members", "new"], &servers.urls().join(",")).status.success());
    let original = servers.servers()[0].port().to_string();
    servers.servers()[1].command(&["REPLICAOF", "127.0.0.1", &original]).unwrap();
    let ill = leasehold(&["doctor", "--json"], &[&*one, &two, "redis://no-such-host.invalid"].join(","));
    let report: serde_json::Value = serde_json::from_slice(&ill.stdout).unwrap();
    let found = |endpoint: &str| {
        let findings = report["findings"].as_array().unwrap().iter();
        let mut faults = findings.filter(|found| found["is_fault"] == true);
        let found = faults.find(|found| found["endpoint"].as_str().unwrap().contains(endpoint)).unwrap();
        ["finding", "remedy"].map(|field| found[field].as_str().unwrap().to_owned())
    };
    let [finding, remedy] = found(&servers.servers()[1].port().to_string());
    assert!(finding.starts_with("it is a replica"), "{finding}");
    assert!(remedy.contains("REPLICAOF NO ONE"), "{remedy}");
    let [finding, remedy] = found("no-such-host");
    assert!(finding.starts_with("failed to lookup address information: "), "{finding}");
    assert!(remedy.contains("correct its address"), "{remedy}");
}

/// It accepts connections and answers nothing. To start it would not help.
#[test]
fn a_hung_server_is_to_be_restarted() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new"], &urls).status.success());
    servers.servers()[0].pause().unwrap();
    let ill = leasehold(&["doctor", "--json"], &urls);
    servers.servers()[0].resume().unwrap();
    let report: serde_json::Value = serde_json::from_slice(&ill.stdout).unwrap();
    let found = &report["findings"][0];
    assert_eq!(found["finding"], "no answer in time", "{report:#}");
    assert!(found["remedy"].as_str().unwrap().starts_with("restart the server"), "{report:#}");
}

/// Whoever may write to a server could otherwise control the terminal of an operator.
#[test]
fn text_from_a_server_does_not_control_the_terminal() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new"], &urls).status.success());
    let host = "host\u{1b}[2J";
    let run = format!("1795350113000000 0 0 {host} 7 report\r\u{9b}");
    servers.servers()[0].command(&["SET", "lh:run:job", &run]).unwrap();
    let shown = text(&leasehold(&["status", "job"], &urls));
    assert!(shown.contains(r"report\r\u{9b} on host\u{1b}[2J"), "{shown}");
    let json = leasehold(&["status", "job", "--json"], &urls);
    assert!(!text(&json).contains('\u{9b}'), "{}", text(&json));
    let status: serde_json::Value = serde_json::from_slice(&json.stdout).unwrap();
    assert_eq!(status["leases"][0]["last_run"]["host"], host);
}
