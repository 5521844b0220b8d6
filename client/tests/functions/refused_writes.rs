//! Tests that a server casts no vote when it would refuse a write, although a vote writes no key.

use std::time::Duration;

use leasehold_proto::wire::{Arguments, BatchReply};
use leasehold_proto::{Action, FencingToken, JoinRequest, Operation};
use leasehold_test_servers::ServerOptions;

use crate::access_control::Session;
use crate::library::{self, SPACE};
use crate::member::{ME, VotingServer, eventually, extend, operation, release, restore};

/// Calls that would change the lock `job` or take another, one for each function and each fast path.
fn calls(subject: &VotingServer, fence: FencingToken) -> [Vec<Operation>; 6] {
    let proposal = subject.join(&JoinRequest::Look).server_time_us;
    let acquire = |name| operation(name, Action::Acquire { ttl_ms: 5_000, proposal });
    // From here on, such calls take the fast path.
    subject.ask(acquire("earlier"));
    [
        vec![acquire("other")],
        vec![acquire("other"), acquire("third")],
        vec![extend("job", fence)],
        vec![restore("other", fence)],
        vec![release("job")],
        vec![release("job"), release("earlier")],
    ]
}

fn assert_unchanged(subject: &VotingServer, fence: FencingToken) {
    assert_eq!([subject.holder("job"), subject.holder("other")], [Some((ME, fence)), None]);
    assert_eq!(subject.quarantine(), None);
}

/// Makes each call while `refuse` is in force, which the command `mend` ends. Each must fail with these words.
fn assert_refused(subject: &VotingServer, refuse: impl Fn(), words: &str, mend: &str) {
    let fence = subject.take("job");
    let calls = calls(subject, fence);
    refuse();
    for call in calls {
        let reply: Result<BatchReply, String> = subject.run(&call);
        assert!(reply.as_ref().is_err_and(|error| error.contains(words)), "{call:?}: {reply:?}");
    }
    subject.server.ask(mend).unwrap();
    assert_unchanged(subject, fence);
}

#[test]
fn a_user_who_may_only_read_changes_nothing() {
    for rules in ["%R~lh:* +@all", "~lh:* +@all -set"] {
        let subject = VotingServer::start();
        subject.server.ask(&format!("ACL SETUSER reader on >word {rules}")).unwrap();
        let (mut reader, fence) = (Session::open(&subject.server, "reader"), subject.take("job"));
        let mut assert_denied = |words: &[&str]| {
            let reply = reader.tell(words);
            assert!(reply.contains("NOPERM"), "{rules}: {words:?}: {reply}");
        };
        for call in calls(&subject, fence) {
            let (function, arguments) = Arguments::encode_shortest(&library::space(), &subject.voter, &call);
            assert_denied(&library::with(&["FCALL", function.name(), "0"], &arguments));
        }
        assert_denied(&["FCALL", "lh_write", "0", SPACE, &library::space().revoked_key(ME), "stuck", "5000"]);
        assert_denied(&["FCALL", "lh_join", "0", SPACE, "forget"]);
        subject.command(&["FLUSHALL"]);
        assert_denied(&["FCALL", "lh_join", "0", SPACE, "look"]);
        assert_unchanged(&subject, fence);
    }
}

#[test]
fn with_too_few_replicas() {
    let subject = VotingServer::start();
    let refuse = || drop(subject.server.ask("CONFIG SET min-replicas-to-write 1").unwrap());
    assert_refused(&subject, refuse, "NOREPLICAS", "CONFIG SET min-replicas-to-write 0");
}

#[test]
fn after_a_snapshot_has_failed() {
    let subject = VotingServer::start();
    let refuse = || {
        std::fs::create_dir(subject.server.dir().join("data/dump.rdb")).unwrap();
        subject.command(&["CONFIG", "SET", "save", "3600 1"]);
        subject.command(&["BGSAVE"]);
        eventually("the snapshot has failed", || subject.server.says("INFO", "rdb_last_bgsave_status:err"));
    };
    assert_refused(&subject, refuse, "MISCONF", "CONFIG SET stop-writes-on-bgsave-error no");
}

#[test]
fn while_writes_are_paused() {
    let subject = VotingServer::start();
    let fence = subject.take("job");
    let calls = calls(&subject, fence);
    subject.server.ask("CLIENT PAUSE 60000 WRITE").unwrap();
    for call in calls {
        let (function, arguments) = Arguments::encode_shortest(&library::space(), &subject.voter, &call);
        let words = library::with(&["FCALL", function.name(), "0"], &arguments);
        assert!(subject.server.command_within(Duration::from_millis(50), &words).is_err(), "{call:?}");
    }
    assert_eq!([subject.holder("job"), subject.holder("other")], [Some((ME, fence)), None]);
}

#[test]
fn in_a_cluster_that_is_down_and_allows_reads() {
    let options = ServerOptions::default()
        .setting("cluster-enabled", "yes")
        .setting("cluster-allow-reads-when-down", "yes");
    let server = leasehold_test_servers::Server::start(options).unwrap();
    server.ask("CLUSTER ADDSLOTSRANGE 0 16383").unwrap();
    eventually("the cluster is up", || server.says("CLUSTER INFO", "cluster_state:ok"));
    library::load(&server);
    let field = |request: &str, index| {
        let reply = server.ask(&format!("FCALL lh_join 0 {{a}}@0 {request}")).unwrap();
        reply.split(", ").nth(index).unwrap().to_owned()
    };
    let id = field("new", 3);
    field(&format!("accept {id} {id} 5000 failovers;{id}@here -"), 0);
    let voter = field(&format!("start {id} 0"), 2);
    let acquire = |name: &str| server.ask(&format!("FCALL lh_run 0 {{a}}@0 {voter} a {name} {ME} 0 7 5000"));
    assert!(acquire("job").unwrap().contains(", 1, "));
    server.ask("CLUSTER DELSLOTS 0").unwrap();
    eventually("the cluster is down", || server.says("CLUSTER INFO", "cluster_state:fail"));
    assert!(acquire("other").unwrap_err().to_string().contains("cluster is down"));
}
