//! `leasehold members`, as used by operators.

use std::time::Duration;

use leasehold_test_servers::{Data, Fsync, Persistence, RedisServers, Server, ServerOptions, isolated};

use crate::{leasehold, text};

#[test]
fn a_new_set_is_declared_once_and_shown() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    let before = leasehold(&["members", "show"], &urls);
    assert!(!before.status.success() && text(&before).contains("belongs to no set"), "{}", text(&before));
    let declared = leasehold(&["members", "new"], &urls);
    assert!(declared.status.success(), "{}", text(&declared));
    let shown = leasehold(&["members", "show"], &urls);
    assert!(
        shown.status.success() && text(&shown).contains("3 of 3 members vote: a majority"),
        "{}",
        text(&shown)
    );
    let again = leasehold(&["members", "new"], &urls);
    assert!(!again.status.success() && text(&again).contains("is not new"), "{}", text(&again));
}

#[test]
fn a_new_set_of_servers_that_have_voted_promises_no_lease_at_once() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(text(&leasehold(&["members", "new"], &urls)).contains("at once"));
    assert!(leasehold(&["members", "forget"], &urls).status.success());
    let again = text(&leasehold(&["members", "new"], &urls));
    assert!(again.contains("has voted before") && !again.contains("at once"), "{again}");
}

#[test]
fn a_job_makes_a_set_for_failovers_of_an_empty_primary_only_if_the_variable_consents() {
    let options = ServerOptions::default().setting("repl-diskless-sync-delay", "0");
    let [primary, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
    replica.follow(&primary).unwrap();
    let set_after_a_job_with = |consent: &str| {
        let mut job = isolated(env!("CARGO_BIN_EXE_leasehold"));
        job.args(["run", "job", "--wait", "1s", "--endpoints", &primary.url(), "--", "true"]);
        let job =
            job.env("LEASEHOLD_AUTO_CREATE", "on").env("LEASEHOLD_FAILOVERS", consent).output().unwrap();
        assert!(!job.status.success(), "an empty set waits: {}", text(&job));
        text(&job) + &text(&leasehold(&["members", "show"], &primary.url()))
    };
    let told = set_after_a_job_with("perhaps");
    assert!(told.contains("neither on nor off") && !told.contains("the set is made for failovers"), "{told}");
    let told = set_after_a_job_with("On");
    assert!(told.contains("the set is made for failovers\nthe longest TTL is 30 s"), "{told}");
}

#[test]
fn an_endpoint_is_replaced() {
    let (servers, other) = (RedisServers::start().unwrap(), RedisServers::start().unwrap());
    let [one, two, three] = servers.urls();
    let (old, new) = ([&*one, &two, &three].join(","), [&*one, &two, &other.urls()[0]].join(","));
    assert!(leasehold(&["members", "new", "--max-ttl", "1"], &old).status.success());
    let moved = leasehold(&["members", "move", "--max-ttl", "1", "--to", &new], &old);
    assert!(moved.status.success(), "{}", text(&moved));
    let shown = text(&leasehold(&["members", "show"], &new));
    let port = other.servers()[0].port().to_string();
    assert_eq!(
        shown.matches(&port).count(),
        5,
        "each member and the remedy name it, and it answers: {shown}"
    );
    assert!(shown.contains("the longest TTL is 1 s"), "{shown}");
}

/// The runbook says so of a server whose machine is gone for good.
#[test]
fn an_empty_server_under_the_old_address_gets_its_place_back_and_no_lease_ends() {
    let mut servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new", "--max-ttl", "5"], &urls).status.success());
    std::thread::scope(|scope| {
        let job = scope.spawn(|| leasehold(&["run", "job", "--ttl", "1s", "--", "sleep", "9"], &urls));
        std::thread::sleep(Duration::from_millis(500));
        servers.server(0).kill().unwrap();
        std::thread::sleep(Duration::from_secs(1));
        servers.server(0).restart(Data::Discard).unwrap();
        let voting = leasehold(&["doctor", "--wait"], &urls);
        assert!(voting.status.success(), "{}", text(&voting));
        let job = job.join().unwrap();
        assert!(job.status.success() && text(&job).is_empty(), "{}", text(&job));
    });
}

/// Such a member may only be cut off, and would go on voting.
#[test]
fn a_member_that_does_not_answer_must_be_declared_gone_before_the_others_move() {
    let (mut servers, other) = (RedisServers::start().unwrap(), RedisServers::start().unwrap());
    let [one, two, three] = servers.urls();
    let (old, new) = ([&*one, &two, &three].join(","), [&*one, &two, &other.urls()[0]].join(","));
    assert!(leasehold(&["members", "new", "--max-ttl", "1"], &old).status.success());
    servers.server(2).kill().unwrap();
    let to = ["members", "move", "--max-ttl", "1", "--to", &new];
    let refused = leasehold(&to, &old);
    let gone = format!("--gone 127.0.0.1:{}", servers.servers()[2].port());
    assert!(!refused.status.success() && text(&refused).contains(&gone), "{}", text(&refused));
    let moved = leasehold(&[&to[..], &gone.split(' ').collect::<Vec<_>>()].concat(), &old);
    assert!(moved.status.success(), "{}", text(&moved));
}

/// The operator's access control list as first released. It does not allow writing data to disk.
const OPERATOR: &str = "leasehold-operator on >word resetkeys ~lh:* resetchannels &lh:* -@all +ping +select +client|id +info +fcall \
    +function|load +multi +exec +time +get +set +del +exists +pttl +pexpire +publish \
    +subscribe +unsubscribe +scan +function|list +config|get";

/// The URLs of three servers, and of the first two with another one, for the operator.
fn as_operator(servers: &RedisServers, other: &RedisServers) -> (String, String) {
    let url = |url: &String| url.replace("redis://", "redis://leasehold-operator:word@");
    let [one, two, three] = servers.urls().each_ref().map(url);
    let four = url(&other.urls()[0]);
    ([&*one, &two, &three].join(","), [&*one, &two, &four].join(","))
}

#[test]
fn an_endpoint_is_replaced_under_the_released_access_control_list() {
    for persistence in [Persistence::None, Persistence::AppendOnly(Fsync::EverySecond)] {
        let options = ServerOptions { persistence, ..ServerOptions::default() }.setting("user", OPERATOR);
        let (servers, other) =
            (RedisServers::start_with(options.clone()).unwrap(), RedisServers::start_with(options).unwrap());
        let (old, new) = as_operator(&servers, &other);
        assert!(leasehold(&["members", "new", "--max-ttl", "1"], &old).status.success());
        let moved = leasehold(&["members", "move", "--max-ttl", "1", "--to", &new], &old);
        assert!(moved.status.success(), "{persistence:?}: {}", text(&moved));
    }
}

/// The server's snapshot would bring the old set back.
#[test]
fn nothing_moves_while_a_server_cannot_write_its_data() {
    let options = ServerOptions::default().setting("user", OPERATOR);
    let (mut servers, other) =
        (RedisServers::start_with(options.clone()).unwrap(), RedisServers::start_with(options).unwrap());
    let (old, new) = as_operator(&servers, &other);
    assert!(leasehold(&["members", "new", "--max-ttl", "1"], &old).status.success());
    servers.servers()[1].command(&["SAVE"]).unwrap();
    servers.server(1).restart(Data::Keep).unwrap();
    assert!(leasehold(&["doctor", "--wait"], &old).status.success());
    let refused = leasehold(&["members", "move", "--max-ttl", "1", "--to", &new], &old);
    assert!(!refused.status.success() && text(&refused).contains("BGSAVE did not run"), "{}", text(&refused));
    let lease = leasehold(&["run", "job", "-n", "--", "true"], &old);
    assert!(lease.status.success(), "leases are granted as before: {}", text(&lease));
}

#[test]
fn a_server_that_does_not_answer_is_not_said_to_belong_to_no_set() {
    let mut servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "new"], &urls).status.success());
    servers.server(0).kill().unwrap();
    servers.servers()[1].command(&["CONFIG", "SET", "requirepass", "word"]).unwrap();
    let shown = text(&leasehold(&["members", "show"], &urls));
    assert!(shown.contains("refused") && shown.contains("NOAUTH") && !shown.contains("no set"), "{shown}");
}

#[test]
fn nothing_ends_the_wait_of_a_set_that_was_created() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(leasehold(&["members", "create"], &urls).status.success());
    assert!(!leasehold(&["members", "new"], &urls).status.success());
    let job = text(&leasehold(&["run", "job", "--nonblock", "--", "true"], &urls));
    assert!(job.contains("in quarantine") && !job.contains("members new"), "{job}");
}

#[test]
fn a_set_is_made_for_failovers_and_back() {
    let servers = RedisServers::start().unwrap();
    let members =
        |arguments: &[&str]| text(&leasehold(&[&["members"], arguments].concat(), &servers.urls().join(",")));
    assert!(members(&["new", "--failovers", "--max-ttl", "1"]).contains("at once"));
    let shown = members(&["show"]);
    assert!(shown.contains("made for failovers") && shown.contains("3 of 3 members vote"), "{shown}");
    assert!(members(&["failovers", "on"]).contains("on already"));
    assert!(members(&["failovers", "off"]).contains("off; the set grants leases in"));
    assert!(!members(&["show"]).contains("failovers"));
}
