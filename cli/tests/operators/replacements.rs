//! Addresses lead to new, empty servers. Only an operator replaces a majority.

use std::time::Duration;

use leasehold::Client;
use leasehold_test_servers::{Proxy, RedisServers, ServerOptions, wait_until};

use crate::lists::{advised, fail, run, succeed};

/// A set behind three names, and servers that can take them.
struct Named {
    old: RedisServers,
    new: RedisServers,
    names: [Proxy; 3],
    urls: String,
}

impl Named {
    fn start() -> Self {
        Self::with("", &ServerOptions::default())
    }

    fn with(made: &str, options: &ServerOptions) -> Self {
        let [old, new] = [(); 2].map(|()| RedisServers::start_with(options.clone()).unwrap());
        let names = old.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
        let urls = names.each_ref().map(Proxy::url).join(",");
        succeed(&format!("members new {made}"), &urls);
        Self { old, new, names, urls }
    }

    fn repoint(&self, places: &[usize]) {
        places.iter().for_each(|&at| self.names[at].set_target(self.new.servers()[at].port()));
    }

    /// How many of the new servers have this in their record.
    fn count(&self, text: &str) -> usize {
        self.new.servers().iter().filter(|server| server.says("GET lh:member", text)).count()
    }
}

#[test]
fn nothing_restores_an_empty_majority_until_the_operator_says_that_the_old_servers_are_gone() {
    let set = Named::start();
    let urls = &set.urls;
    succeed("run report --min-interval 1d -- true", urls);
    set.repoint(&[1, 2]);

    let (has_run, error) = run("run job --wait 2s -- true", urls);
    let told = fail("doctor", urls);
    assert!(!has_run && told.contains("1 problem") && told.find("off for good") < told.find('`'), "{told}");
    assert_eq!(advised(&error), advised(&told));
    let refusal = fail("members create", urls);
    assert!(advised(&refusal) == advised(&told) && refusal.contains("has changed nothing"), "{refusal}");
    for words in [format!("members move --to {urls}"), "members failovers on".to_owned()] {
        let refusal = fail(&words, urls);
        assert!(refusal.contains("add --gone") && refusal.contains("has changed nothing"), "{refusal}");
    }
    assert_eq!(set.count(" set=- "), 2);

    let moved = succeed(advised(&told).strip_prefix("leasehold ").unwrap(), urls);
    assert!(moved.contains("may be skipped") && moved.contains("keep any former servers of"), "{moved}");
    assert_eq!(set.count("started=1"), 2);
    assert!(set.new.servers()[1..].iter().all(|server| server.says("GET lh:started:report", "period=")));
}

#[test]
fn the_same_holds_in_a_set_for_failovers_and_the_remedy_works_on_managed_servers() {
    let set = Named::with(
        "--failovers",
        &ServerOptions::default().setting("save", "3600 1").setting("rename-command", "BGSAVE \"\""),
    );
    for server in set.new.servers() {
        server.ask("SAVE").unwrap();
    }
    set.repoint(&[1, 2]);
    let told = fail("doctor", &set.urls);
    assert!(fail(&format!("members move --to {}", set.urls), &set.urls).contains("add --gone"));
    assert_eq!(set.count(" set=- "), 2);
    let moved = succeed(advised(&told).strip_prefix("leasehold ").unwrap(), &set.urls);
    assert!(
        moved.contains("was not saved") && set.count("started=1") == 2 && set.count("failovers;") == 2,
        "{moved}"
    );
}

#[test]
fn a_move_from_a_list_without_a_set_needs_most_of_that_list_in_gone() {
    let set = Named::start();
    let urls = set.new.urls().join(",");
    let [first, second, _] =
        set.new.servers().each_ref().map(|server| format!("127.0.0.1:{}", server.port()));
    let command = |gone: &str| format!("members move --gone {gone} --to {urls}");
    for gone in [format!("127.0.0.1:{}", set.names[2].port()), first.clone()] {
        assert!(fail(&command(&gone), &urls).contains("the old endpoints have no set"));
    }
    succeed(&command(&format!("{first},{second}")), &urls);
}

#[test]
fn one_empty_server_is_restored_and_so_are_two_if_clients_create_sets() {
    for (places, setting) in [(&[2][..], ""), (&[1, 2], "--auto-create on")] {
        let set = Named::start();
        set.repoint(places);
        // Only one can catch up.
        assert_eq!(run(&format!("doctor {setting}"), &set.urls).0, places.len() == 1);
        assert_eq!(set.count("started=1"), places.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_still_reaches_the_old_server_is_told_that_it_was_given_up() {
    let set = Named::start();
    let patience = Duration::from_secs(10);
    // As if its name service kept giving the old answer.
    let urls = [set.names[0].url(), set.names[1].url(), set.old.servers()[2].url()];
    let builder = Client::builder().endpoints(urls).connect_timeout(patience);
    let client = builder.request_timeout(patience).connect().await.unwrap();
    let lease = client.lease("job").wait(patience).acquire().await.unwrap();
    succeed("doctor --wait", &set.urls);
    set.repoint(&[2]);
    succeed("doctor --wait 20s", &set.urls);
    assert!(set.new.servers()[2].says("FCALL lh_ready 0", "ready"));
    let state = || client.endpoints()[2].state.to_string();
    wait_until("the old server is barred", || state().contains("have given this server up")).unwrap();
    assert!(lease.is_valid());
    // Only a copy can bring the lock to the new server. The others get it with the next renewal at the latest.
    let is_everywhere = || succeed("status job", &set.urls).contains("3 of 3 endpoints");
    wait_until("every server has the lock", is_everywhere).unwrap();
}
