//! The commands that messages advise for a new server work as printed.

use std::time::Duration;

use leasehold_test_servers::{Sentinel, Server, ServerOptions, wait_until};

use crate::lists::{paste, run};
use crate::support::{Shell, Told as _};

/// The creation that a message advises, which must come with its warning.
fn advised(told: &str) -> &str {
    assert!(told.contains("two holders") && !told.contains("s3cret"), "{told}");
    told.split('`')
        .find(|part| part.starts_with("leasehold members create"))
        .unwrap_or_else(|| panic!("{told}"))
}

#[test]
fn a_creation_has_the_database_and_the_namespace() {
    let server = Server::start(ServerOptions::default()).unwrap();
    server.ask("CONFIG SET requirepass s3cret").unwrap();
    let url = server.url().replace("//", "//:s3cret@") + "/2";
    let password = [("LEASEHOLD_PASSWORD", "s3cret")];
    let told =
        ["doctor --namespace blank", "run job --namespace blank -n -- true"].map(|words| run(words, &url).1);
    assert!(told.iter().all(|other| advised(other) == advised(&told[0])), "{told:?}");
    paste(advised(&told[0]), &password);
    assert!(run("run job --namespace blank --wait 60s -- true", &url).0);

    // Beside that set, a slip is likelier than a second application, so there is nothing to paste.
    let (_, told) = run("run job --namespace blank -n -- true", &url.replace("/2", "/3"));
    assert!(
        told.contains("a set in namespace blank in database 2") && !told.contains("members create"),
        "{told}"
    );
}

#[test]
fn no_declaration_is_offered_for_a_server_that_has_voted() {
    let server = Server::start(ServerOptions::default().cache()).unwrap();
    let url = server.url();
    for step in ["members new", "run job -- true", "members forget", "members failovers on"] {
        assert!(run(step, &url).0, "{step}");
        server.evict_all().unwrap();
        for words in ["doctor", "status"] {
            let (_, told) = run(words, &url);
            assert!(told.contains(&format!("127.0.0.1:{}", server.port())), "{words} after {step}: {told}");
            assert!(!told.contains("members new"), "{words} after {step}: {told}");
        }
    }
    let (is_declared, told) = run("members new", &url);
    assert!(!is_declared && told.contains("is not new") && !told.contains("--force"), "{told}");
}

#[test]
fn a_cluster_is_named_by_one_url() {
    let node = Server::start(ServerOptions::default().setting("cluster-enabled", "yes")).unwrap();
    node.ask("CLUSTER ADDSLOTSRANGE 0 16383").unwrap();
    wait_until("the cluster is up", || node.says("CLUSTER INFO", "cluster_state:ok")).unwrap();
    let url = node.url().replace("redis:", "redis-cluster:") + "?slot=7&slot=8&slot=9";
    paste(advised(&run("doctor", &url).1), &[]);
    assert!(run("run job --wait 60s -- true", &url).0);
}

/// A client that knows only one Sentinel may follow it to an old primary.
#[test]
fn every_sentinel_is_named() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let [first, second] =
        [(); 2].map(|()| Sentinel::start_open(&[("main", &server)], Duration::from_secs(30)).unwrap());
    let url = format!("{}&node=127.0.0.1:{}", first.url("main"), second.port());
    let told = run("doctor", &url).1;
    assert!(
        [&first, &second].iter().all(|sentinel| advised(&told).contains(&format!(":{}", sentinel.port()))),
        "{told}"
    );
    paste(advised(&told), &[]);
    assert!(run("run job --wait 60s -- true", &url).0);
}

#[test]
fn failovers_are_offered_to_an_only_server_with_their_risk() {
    const RISK: &str = "With only one primary, a failover can then give two holders";
    let options = ServerOptions::default().setting("repl-diskless-sync-delay", "0");
    let [server, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
    let shell = Shell::new(server.url());
    shell.ok("members new").has("at once");
    replica.follow(&server).unwrap();
    shell
        .fails("doctor")
        .has("members failovers on")
        .has(RISK)
        .has("if no application relies on the replica");
    shell.fails("members create --namespace other").has("members create --failovers").has(RISK);
}
