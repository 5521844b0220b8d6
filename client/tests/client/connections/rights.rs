//! Tests the access control list that we ship: it allows everything that a service or an operator needs, and
//! nothing else.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use leasehold::internal::admin::{self, LeaseStanding, Lookout, NamePattern};
use leasehold::{ClientBuilder, Credentials};
use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::common;

const LIST: &str = include_str!("../../../../deploy/leasehold.acl");
/// The list of a released version, which servers keep when newer clients connect.
const RELEASED_LIST: &str = include_str!("../../../../verify/released/e3ac7e3/data/leasehold.acl");
const SERVICE: &str = "leasehold";
const OPERATOR: &str = "leasehold-operator";

/// Starts three servers with the users of a list, and sets their passwords. The default user remains for the
/// test itself.
fn start(list: &str) -> RedisServers {
    let users = list.lines().filter_map(|line| line.strip_prefix("user leasehold"));
    let options =
        users.fold(ServerOptions::default(), |all, user| all.setting("user", format!("leasehold{user}")));
    let servers = RedisServers::start_with(options).unwrap();
    for server in servers.servers() {
        for user in [SERVICE, OPERATOR] {
            let mut stranger = Session::open(server);
            assert!(stranger.ask(&format!("AUTH {user} word")).starts_with("-WRONGPASS"), "{user} came in");
            server.command(&["ACL", "SETUSER", user, ">word"]).unwrap();
        }
    }
    // Clear the log of the attempts above.
    servers.servers().iter().for_each(|server| drop(server.command(&["ACL", "LOG", "RESET"]).unwrap()));
    servers
}

fn builder(servers: &RedisServers, user: &'static str) -> ClientBuilder {
    let login = move |_: &str| std::future::ready(Ok::<_, std::io::Error>(Credentials::new(user, "word")));
    common::builder(servers).credentials(login)
}

/// A connection that can send any command.
struct Session(BufReader<TcpStream>);

impl Session {
    fn open(server: &Server) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        Self(BufReader::new(stream))
    }

    /// Sends a command, and returns the first line of the reply.
    fn ask(&mut self, command: &str) -> String {
        self.0.get_mut().write_all(format!("{command}\r\n").as_bytes()).unwrap();
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_and_its_operator_can_do_all_they_need() {
    tokio::join!(do_all(LIST), do_all(RELEASED_LIST));
}

async fn do_all(list: &str) {
    let servers = start(list);
    admin::declare_new(builder(&servers, OPERATOR)).await.unwrap();
    let client = common::connect(builder(&servers, SERVICE)).await;

    let lease = common::held(&client, "job", Duration::from_secs(5)).await;
    common::remove_lock(&servers.servers()[0], "job");
    lease.renew().await.unwrap();
    common::eventually("the lock is healed", || common::lock_value(&servers.servers()[0], "job").is_some())
        .await;
    lease.validate().await.unwrap();
    let next = tokio::spawn(client.lease("job").wait(Duration::from_secs(10)).acquire());
    common::queued(servers.servers(), "job", 1).await;
    lease.release().await.unwrap();
    next.await.unwrap().unwrap().release().await.unwrap();

    servers.servers()[1].command(&["FLUSHALL"]).unwrap();
    servers.servers()[2].command(&["FUNCTION", "FLUSH"]).unwrap();
    // A lease that is held for a while tries to get its lock on every server.
    let other = client.lease("other").acquire().await.unwrap();
    let ready = || servers.servers()[2].command(&["FCALL", "lh_ready", "0"]).is_ok();
    common::eventually("the one without functions has caught up", ready).await;
    other.release().await.unwrap();
    for report in admin::members(&builder(&servers, OPERATOR)).await.unwrap() {
        assert_eq!(report.members.len(), 3, "{report}");
    }

    // The server never denied anything to the client, the function library, or the Redis driver.
    for server in servers.servers() {
        assert_eq!(server.command(&["ACL", "LOG"]).unwrap().to_string(), "[]");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_lists_the_leases_that_match_a_pattern() {
    let servers = start(LIST);
    admin::declare_new(builder(&servers, OPERATOR)).await.unwrap();
    let client = common::connect(builder(&servers, SERVICE)).await;
    let mut leases = Vec::new();
    for name in ["order:1", "order:2", "order:30", "orders", "report:order:1"] {
        leases.push(common::held(&client, name, Duration::from_secs(30)).await);
    }
    common::held(&client, "order:4", Duration::from_secs(30)).await.release().await.unwrap();
    // More locks than fit on one page of a server's listing.
    for server in servers.servers() {
        for first in (0..5_000).step_by(500) {
            let restore = |number| format!("h other:{number} {} 1 7 30000", common::SOMEBODY);
            let codes =
                common::run_in(server, "lh@0", &Vec::from_iter((first..first + 500).map(restore)).join(" "));
            assert_eq!(codes, [common::GRANTED; 500]);
        }
    }

    let mut lookout = Lookout::connect(&builder(&servers, SERVICE)).unwrap();
    let mut list = async |pattern, len_max| {
        let status = lookout.list(&NamePattern::new(pattern), len_max).await.unwrap();
        assert!(status.leases.iter().all(|lease| lease.standing == LeaseStanding::Held), "{status:?}");
        (Vec::from_iter(status.leases.into_iter().map(|lease| lease.name)), status.is_cut)
    };
    let cases: [(_, &[_]); 4] = [
        ("order:*", &["order:1", "order:2", "order:30"]),
        ("*order:1", &["order:1", "report:order:1"]),
        ("o*r*s", &["orders"]),
        ("invoice:*", &[]),
    ];
    for (pattern, expected) in cases {
        let (names, is_cut) = list(pattern, 10).await;
        assert!(names == expected && !is_cut, "{pattern}: {names:?}");
    }
    assert_eq!(list("other:*7", 1_000).await.0.len(), 500);
    let (names, is_cut) = list("order:*", 2).await;
    assert!(names.len() == 2 && is_cut, "{names:?}");
    for server in servers.servers() {
        assert_eq!(server.ask("ACL LOG").unwrap(), "[]");
    }
}

#[tokio::test]
async fn a_service_can_neither_run_scripts_nor_inspect_the_server() {
    let servers = start(LIST);
    let mut session = Session::open(&servers.servers()[0]);
    assert_eq!(session.ask(&format!("AUTH {SERVICE} word")), "+OK\r\n");
    for command in
        ["EVAL \"return redis.call('keys', '*')\" 0", "SCRIPT FLUSH", "CONFIG GET dir", "CLIENT LIST"]
    {
        let answer = session.ask(command);
        assert!(answer.starts_with("-NOPERM"), "{command}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_not_ready_while_its_right_to_write_is_withdrawn() {
    for (withdrawal, grant) in [("-@write", "+@write"), ("resetkeys %R~lh:*", "~lh:*")] {
        let (servers, client) = common::connected().await;
        let set_rights = |rights: &str| {
            servers
                .servers()
                .iter()
                .for_each(|server| drop(server.ask(&format!("ACL SETUSER default {rights}")).unwrap()));
        };
        let lease = client.lease("leader").ttl(Duration::from_secs(3)).acquire().await.unwrap();
        set_rights(withdrawal);
        common::soon("the lease is lost", lease.lost()).await;
        let loss = lease.release().await.unwrap_err().to_string();
        assert!(loss.contains("permission") && !loss.contains("paused"), "{withdrawal}: {loss}");
        common::eventually("it is not ready", || !client.is_ready()).await;
        assert!((0..3).filter(|&index| common::refused_for(&client, index, "leasehold.acl")).count() >= 2);

        // Nobody sends requests to a service that is not ready, so it must recover by itself.
        set_rights(grant);
        common::ready(&client, 3).await;
        drop(client.lease("next").acquire().await.unwrap());
    }
}
