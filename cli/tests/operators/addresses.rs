//! Slips with addresses give no second set: names that change, copies at new addresses, and a balancer before several servers.

use std::time::Duration;

use leasehold::{Client, EndpointState};
use leasehold_test_servers::{Data, Fsync, Persistence, Proxy, Server, ServerOptions, wait_until};

use crate::support::{Shell, Told as _};

const PATIENCE: Duration = Duration::from_secs(10);
const COPIES: &str = "these servers may be copies";
const TRY: &str = "run job --ttl 1s -n -- true";

fn start(count: usize) -> Vec<Server> {
    let options =
        ServerOptions { persistence: Persistence::AppendOnly(Fsync::Never), ..ServerOptions::default() };
    (0..count).map(|_| Server::start(options.clone()).unwrap()).collect()
}

fn names_for(servers: &[Server]) -> Vec<Proxy> {
    servers.iter().map(|server| Proxy::start(server.port()).unwrap()).collect()
}

fn direct(servers: &[Server]) -> Shell {
    Shell::new(Vec::from_iter(servers.iter().map(Server::url)).join(","))
}

fn by_name(names: &[Proxy]) -> Shell {
    Shell::new(Vec::from_iter(names.iter().map(Proxy::url)).join(","))
}

fn restart(servers: &mut [Server]) {
    servers.iter_mut().for_each(|server| server.restart(Data::Keep).unwrap());
}

/// Checks that only their quarantine keeps restarted servers from voting.
#[track_caller]
fn assert_accepted(shell: &Shell) {
    shell.fails("doctor").has("it does not vote for").lacks(COPIES);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_follows_names_that_change_while_the_old_servers_run() {
    for made in ["", "--failovers"] {
        let (mut old, new) = (start(3), start(3));
        let names = names_for(&old);
        let shell = by_name(&names);
        shell.ok(&format!("members new {made}"));
        let builder = Client::builder().endpoints(names.iter().map(Proxy::url)).connect_timeout(PATIENCE);
        let client = builder.request_timeout(PATIENCE).connect().await.unwrap();
        let lease = client.lease("account").ttl(3 * PATIENCE).wait(PATIENCE).acquire().await.unwrap();
        let is_ready = || client.endpoints().iter().all(|one| one.state == EndpointState::Ready);
        wait_until("it has reached every server", is_ready).unwrap();

        for (name, server) in names.iter().zip(&new) {
            name.set_target(server.port());
            shell.ok("doctor --wait");
        }
        lease.renew().await.unwrap();
        shell.fails("run account -n -E 1 -- true").has("held");
        let has_left = |server: &Server| server.says("INFO clients", "connected_clients:1\r");
        wait_until("it has left the old servers", || {
            drop(futures::executor::block_on(lease.renew()));
            old.iter().all(has_left)
        })
        .unwrap();
        old.iter_mut().for_each(|server| server.kill().unwrap());
        lease.renew().await.unwrap();
    }
}

#[test]
fn copies_at_new_addresses_do_not_vote_and_every_command_says_why() {
    for (count, made) in [(1, ""), (3, ""), (1, "--failovers"), (3, "--failovers")] {
        let old = start(count);
        direct(&old).ok(&format!("members new {made}"));
        let copies = Vec::from_iter(old.iter().map(|server| server.copy().unwrap()));
        let shell = direct(&copies);
        shell.fails("doctor").has(COPIES).has("members move").has(&format!("127.0.0.1:{}", old[0].port()));
        shell.fails("members show").has(COPIES);
        shell.fails(&format!("members create {made}")).has(COPIES);
        shell.exits(125, TRY).has(COPIES);
        direct(&old).ok(TRY);
    }
}

#[test]
fn only_a_spelling_that_was_in_use_is_accepted_after_a_restart_of_all_servers() {
    for (count, made) in [(1, ""), (3, ""), (1, "--failovers")] {
        let mut servers = start(count);
        let (used, unused) = (names_for(&servers), names_for(&servers));
        direct(&servers).ok(&format!("members new {made}"));
        by_name(&used).ok("doctor");
        restart(&mut servers);
        by_name(&unused).fails("doctor").has(COPIES);
        assert_accepted(&by_name(&used));
        let local =
            Vec::from_iter(servers.iter().map(|server| format!("redis://localhost:{}", server.port())));
        assert_accepted(&Shell::new(local.join(",")));
    }
}

#[test]
fn a_new_spelling_is_accepted_once_the_server_has_voted_under_a_known_one() {
    let mut servers = start(1);
    let names = names_for(&servers);
    direct(&servers).ok("members new --max-ttl 1");
    restart(&mut servers);
    by_name(&names)
        .fails("doctor")
        .has("run `leasehold doctor --wait` once with the names that the set knows");
    direct(&servers).ok("doctor --wait");
    by_name(&names).ok(TRY);
}

#[test]
fn a_record_of_the_last_release_accepts_any_address_until_it_has_learned_one() {
    for count in [1, 3] {
        let mut servers = start(count);
        direct(&servers).ok("members new");
        for server in &servers {
            let record = server.ask("GET lh:member").unwrap();
            server.command(&["SET", "lh:member", record.split_once(" firm=").unwrap().0]).unwrap();
        }
        restart(&mut servers);
        let (first, second) = (names_for(&servers), names_for(&servers));
        drop(by_name(&first).exits(125, TRY).lacks(COPIES));
        let has_learned = |server: &Server| !server.says("GET lh:member", " home= ");
        let builder = Client::builder().endpoints(first.iter().map(Proxy::url));
        let client =
            tokio::runtime::Runtime::new().unwrap().block_on(async { builder.connect_lazy() }).unwrap();
        wait_until("each has learned its address", || servers.iter().all(has_learned)).unwrap();
        drop(client);
        restart(&mut servers);
        by_name(&second).fails("doctor").has(COPIES);
    }
}

#[test]
fn an_address_that_leads_to_several_servers_is_refused() {
    let servers = start(3);
    let service = names_for(&servers[..1]);
    let shell = by_name(&service);
    service[0].balance(&Vec::from_iter(servers.iter().map(Server::port)));
    for words in ["members create", "members failovers on"] {
        shell.fails(words).has("leads to 3 different servers").has("This command has changed nothing");
    }

    // A proxy before one server is fine, until it gets another.
    service[0].set_target(servers[0].port());
    shell.ok("members new");
    shell.ok("members create");
    shell.ok("doctor").lacks("address");
    service[0].balance(&[servers[0].port(), servers[1].port()]);
    shell.fails("doctor").has("leads to 2 different servers").has("an address of its own");
}
