//! Tests the access control list that we ship: it allows everything that a service or an operator needs, and
//! nothing else.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_proto::server::library::LIBRARY;
use leasehold_test_servers::{Data, Fsync, Persistence, Server, ServerOptions};

use crate::member::{VotingServer, start_set};

const LIST: &str = include_str!("../../../deploy/leasehold.acl");
/// The list of a released version, which servers keep when a newer client loads its library.
const RELEASED_LIST: &str = include_str!("../../../verify/released/e3ac7e3/data/leasehold.acl");
const USERS: [&str; 2] = ["leasehold", "leasehold-operator"];

/// Starts a server with the users of a list, and sets their passwords. The default user remains for the test
/// itself.
fn start(list: &str) -> Server {
    let users = list.lines().filter_map(|line| line.strip_prefix("user leasehold"));
    let options =
        users.fold(ServerOptions::default(), |all, user| all.setting("user", format!("leasehold{user}")));
    let server = Server::start(options).unwrap();
    for user in USERS {
        server.command(&["ACL", "SETUSER", user, ">word"]).unwrap();
    }
    server
}

/// A connection of a user.
pub(crate) struct Session(BufReader<TcpStream>);

impl Session {
    pub(crate) fn open(server: &Server, user: &str) -> Self {
        let mut session = Self::open_as_nobody(server);
        assert_eq!(session.ask(&["AUTH", user, "word"]), "+OK");
        session
    }

    /// Sends a command, and returns its whole reply, whose lines are joined by spaces.
    pub(crate) fn tell(&mut self, command: &[&str]) -> String {
        let mut reply = self.ask(command);
        self.0.get_mut().write_all(b"PING\r\n").unwrap();
        let lines = (&mut self.0).lines().map(Result::unwrap).take_while(|line| line != "+PONG");
        lines.for_each(|line| reply.extend([" ", &line]));
        reply
    }

    fn open_as_nobody(server: &Server) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        Self(BufReader::new(stream))
    }

    /// Sends a command, and returns the first line of the reply.
    pub(crate) fn ask(&mut self, command: &[&str]) -> String {
        let stream = self.0.get_mut();
        write!(stream, "*{}\r\n", command.len()).unwrap();
        for argument in command {
            write!(stream, "${}\r\n{argument}\r\n", argument.len()).unwrap();
        }
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }
}

/// Starts a server with a complete list, which may disable the default user. The file must be kept.
fn start_with_list(list: &str) -> (Server, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = format!("\"{}\"", file.path().display());
    let server = Server::start(ServerOptions::default().setting("aclfile", path)).unwrap();
    std::fs::write(file.path(), list).unwrap();
    server.command(&["ACL", "LOAD"]).unwrap();
    (server, file)
}

#[test]
fn whoever_has_no_password_is_kept_out() {
    let (server, _file) = start_with_list(LIST);
    let mut nobody = Session::open_as_nobody(&server);
    assert!(nobody.ask(&["PING"]).starts_with("-NOAUTH"));
    for user in ["default", "admin", USERS[0], USERS[1]] {
        assert!(nobody.ask(&["AUTH", user, ""]).starts_with("-WRONGPASS"), "{user} came in");
    }
    // With a password at the end of each line, as described in docs/deploy.md.
    let with_password =
        |line: &str| format!("{line}{}\n", if line.contains(" off ") { "" } else { " >word" });
    let (server, _file) = start_with_list(&LIST.lines().map(with_password).collect::<String>());
    assert!(Session::open_as_nobody(&server).ask(&["PING"]).starts_with("-NOAUTH"));
    assert_eq!(Session::open(&server, "admin").ask(&["CONFIG", "SET", "maxmemory", "0"]), "+OK");
    for user in USERS {
        assert_eq!(Session::open(&server, user).ask(&["PING"]), "+PONG");
    }
}

/// A server replays the transactions in its append-only file with the rights of the default user.
#[test]
fn the_list_as_a_servers_own_file_keeps_its_data_through_a_restart() {
    let file = tempfile::NamedTempFile::new().unwrap();
    // The default user keeps the rights of the list, and is switched on for this test's own commands.
    std::fs::write(file.path(), LIST.replace("default off", "default on nopass")).unwrap();
    let options =
        ServerOptions { persistence: Persistence::AppendOnly(Fsync::Always), ..ServerOptions::default() };
    let mut server =
        Server::start(options.setting("aclfile", format!("\"{}\"", file.path().display()))).unwrap();
    let subject = VotingServer::of(server);
    subject.take("job");
    let tokens = subject.command(&["KEYS", "lh:fence:*"]);
    assert_ne!(tokens, "[]");
    server = subject.server;
    server.restart(Data::Keep).unwrap();
    assert_eq!(server.command(&["KEYS", "lh:fence:*"]).unwrap().to_string(), tokens);
}

#[test]
fn every_function_runs_as_the_service() {
    [LIST, RELEASED_LIST].into_iter().for_each(run_every_function);
}

fn run_every_function(list: &str) {
    let server = start(list);
    let mut service = Session::open(&server, USERS[0]);
    assert_eq!(service.ask(&["FUNCTION", "LOAD", LIBRARY]), "$9");
    // The next line is the library's name.
    service.0.read_line(&mut String::new()).unwrap();
    assert_eq!(service.ask(&["FCALL", "lh_new", "0"]), "+ready");
    let voter = start_set(&server);
    let owners = ["00000000000000010000000000000001", "00000000000000020000000000000002"];
    let now_us = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros().to_string();
    let (caller, lock) = (format!("lh@0 {voter}"), "lh:lock:other");
    let (holder, owner) = (format!("{}:{now_us}", owners[0]), format!("{}:", owners[0]));
    let acquire = ["FCALL", "lh_acquire", "0", &caller, lock, &holder, "lh:fence:8", "5000"];
    let mut whole = |call: &[&str]| {
        // The reply is a number, or an array of numbers if the server had to look at itself first.
        let first = service.ask(call);
        let rest = if first == "*3" { 3 } else { 0 };
        let mut line = first;
        for _ in 0..rest {
            line.clear();
            service.0.read_line(&mut line).unwrap();
        }
        assert!(line.starts_with(':'), "{call:?} was refused: {line}");
    };
    whole(&acquire);
    whole(&["FCALL", "lh_release", "0", &caller, lock, &owner]);
    let operations = [
        &["a", "job", owners[0], "0", "7", "5000"][..],
        &["w", "job", owners[1], "0", "7", "5000"],
        &["q", "job", owners[1], "0", "7", "5000", "0"],
        &["e", "job", owners[0], "1", "7", "5000"],
        &["h", "job", owners[0], "1", "7", "5000"],
        &["r", "job", owners[0], "9007199254740000", "7"],
        &["s", "job", owners[0], "5000"],
        &["v", "job", owners[0]],
        &["x", "job", owners[0]],
        &["x", "job", owners[1]],
    ];
    let head = ["FCALL", "lh_run", "0", "lh@0", &voter];
    for operation in operations {
        assert_eq!(service.ask(&[&head, operation].concat()), "*3", "{operation:?}");
        for _ in 0..3 {
            let mut part = String::new();
            service.0.read_line(&mut part).unwrap();
            assert!(part.starts_with(':'), "{operation:?} was refused: {part}");
        }
    }
    let upgrade = [
        &["MULTI"][..],
        &["FCALL", "lh_depart", "0", "lh@0", "n"],
        &["FUNCTION", "LOAD", "REPLACE", LIBRARY],
        &["FCALL", "lh_arrive", "0", "lh@0", "n"],
        &["EXEC"],
    ];
    let answers = upgrade.map(|command| service.ask(command));
    assert_eq!(answers, ["+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3"]);
    let mut operator = Session::open(&server, USERS[1]);
    assert_eq!(operator.ask(&["FCALL", "lh_ready", "0"]), "+ready");
    assert_eq!(operator.ask(&["FCALL", "lh_show", "0", "lh@0", "job"]), "*8");
    for _ in 0..8 {
        // A string has two lines.
        let mut part = String::new();
        operator.0.read_line(&mut part).unwrap();
        if part.starts_with('$') {
            operator.0.read_line(&mut part).unwrap();
        }
    }
    assert!(operator.ask(&["SCAN", "0", "MATCH", "lh:started:*"]).starts_with('*'));
    assert_eq!(
        Session::open(&server, USERS[0]).ask(&["FCALL", "lh_copies", "0", "lh@0", "0", "lh:lock:"]),
        "*2"
    );
    // The server never denied anything to the functions or their caller.
    assert_eq!(server.command(&["ACL", "LOG"]).unwrap().to_string(), "[]");
}

#[test]
fn a_service_that_may_not_load_the_library_uses_the_one_that_an_operator_loaded() {
    let subject = VotingServer::start();
    let rules = "on >word ~lh:* &lh:* +@all -function";
    let rules: Vec<&str> = ["ACL", "SETUSER", "guest"].into_iter().chain(rules.split(' ')).collect();
    subject.command(&rules);
    let mut guest = Session::open(&subject.server, "guest");
    assert!(guest.ask(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]).starts_with("-NOPERM"));
    assert_eq!(guest.ask(&["FCALL", "lh_ready", "0"]), "+ready");
}

#[test]
fn a_user_that_may_not_run_info_is_told_so_and_harms_nobody() {
    let subject = VotingServer::start();
    let rules = "on >word ~lh:* &lh:* +@all -info";
    let rules: Vec<&str> = ["ACL", "SETUSER", "guest"].into_iter().chain(rules.split(' ')).collect();
    subject.command(&rules);
    let mut guest = Session::open(&subject.server, "guest");
    let refused = guest.ask(&["FCALL", "lh_ready", "0"]);
    assert!(refused.starts_with("-NOPERM") && refused.contains("allow +info"), "{refused}");
    subject.take("job");
    assert_eq!(subject.quarantine(), None);
}

#[test]
fn a_user_locks_only_the_names_that_its_rules_allow() {
    let subject = VotingServer::start();
    let rules = "on >word ~lh:lock:billing* ~lh:fence:* ~lh:member &lh:* +@all";
    let rules: Vec<&str> = ["ACL", "SETUSER", "guest"].into_iter().chain(rules.split(' ')).collect();
    subject.command(&rules);
    let mut guest = Session::open(&subject.server, "guest");
    let (caller, owner) = (format!("lh@0 {}", subject.voter), "00000000000000010000000000000001");
    let holder = format!("{owner}:7");
    for call in [
        &["FCALL", "lh_acquire", "0", &caller, "lh:lock:mail", &holder, "lh:fence:8", "5000"][..],
        &["FCALL", "lh_run", "0", "lh@0", &subject.voter, "a", "mail", owner, "0", "8", "5000"],
    ] {
        let mut refused = guest.ask(call);
        if refused == "*3" {
            // The server's clock, a code, and the reason in two lines.
            (0..4).for_each(|_| _ = guest.0.read_line(&mut refused).unwrap());
        }
        assert!(refused.contains("NOPERM") && refused.contains("lh:lock:mail"), "{refused}");
    }
    assert_eq!(
        guest.ask(&["FCALL", "lh_run", "0", "lh@0", &subject.voter, "a", "billing", owner, "0", "8", "5000"]),
        "*3"
    );
    assert_eq!([subject.holder("billing").is_some(), subject.holder("mail").is_some()], [true, false]);
}

#[test]
fn keys_channels_and_commands_of_others_are_denied() {
    let server = start(LIST);
    server.command(&["SET", "orders:1", "theirs"]).unwrap();
    let denied_to_both = [
        "GET orders:1",
        "SET lhx mine",
        "CONFIG SET maxmemory 1",
        "FLUSHALL",
        "FUNCTION FLUSH",
        "ACL LIST",
        "REPLICAOF NO ONE",
        "SHUTDOWN",
    ];
    let denied_to_service =
        ["SET orders:1 mine", "DEL orders:1", "SUBSCRIBE orders", "PUBLISH orders hello", "SCAN 0", "KEYS *"];
    for (user, denied) in [(USERS[0], &denied_to_service[..]), (USERS[1], &["SUBSCRIBE orders"])] {
        let mut session = Session::open(&server, user);
        assert_eq!(session.ask(&["SET", "lh:lock:job", "mine"]), "+OK", "{user}");
        for command in denied_to_both.iter().chain(denied) {
            let answer = session.ask(&command.split(' ').collect::<Vec<_>>());
            assert!(answer.starts_with("-NOPERM"), "{user}: {command}: {answer}");
        }
    }
    assert_eq!(server.command(&["GET", "orders:1"]).unwrap().text(), Some("theirs"));
}
