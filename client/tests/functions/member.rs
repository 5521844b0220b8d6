//! Shared by these tests: a server that votes, and is the only member of its set.

use std::time::{Duration, Instant};

use leasehold_proto::server::library::LIBRARY;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{
    Action, FencingToken, JoinReply, JoinRequest, LeaseName, Member, MemberId, Operation, OwnerId, Reply,
    SetId, SetRecord,
};
use leasehold_test_servers::{Server, ServerOptions};

use crate::library;

pub(crate) const SET: SetId = SetId::new(0x5e7);
pub(crate) const TTL_MS: u32 = 30_000;
/// A quarantine lasts for the longest TTL plus clock drift and a second.
pub(crate) const QUARANTINE_MS: u64 = 31_300;

pub(crate) const ME: OwnerId = OwnerId::new(0xa11ce);

pub(crate) struct VotingServer {
    pub(crate) server: Server,
    pub(crate) voter: String,
    /// When the test began.
    pub(crate) begun: Instant,
}

impl VotingServer {
    pub(crate) fn start() -> Self {
        Self::start_with(ServerOptions::default())
    }

    pub(crate) fn start_with(options: ServerOptions) -> Self {
        // By default, a server waits five seconds for more replicas.
        let options = options.setting("repl-diskless-sync-delay", "0").setting("enable-debug-command", "yes");
        Self::of(Server::start(options).unwrap())
    }

    /// A server whose clock moves only when it is stepped, so that its regular check is never due by itself.
    #[cfg(target_os = "linux")]
    pub(crate) fn with_still_clock(options: ServerOptions) -> Self {
        let subject = Self::start_with(ServerOptions { own_clock: true, ..options });
        subject.server.set_clock_rate(-1_000_000).unwrap();
        subject.join(&JoinRequest::Look);
        subject
    }

    /// The same, and it has always been allowed to evict keys.
    #[cfg(target_os = "linux")]
    pub(crate) fn cache() -> Self {
        Self::with_still_clock(ServerOptions::default().cache())
    }

    /// A server whose clock stands still, with library 16. It is asked as by a client of 0.2.0.
    #[cfg(target_os = "linux")]
    pub(crate) fn released(options: ServerOptions) -> Self {
        let server = Server::start(ServerOptions { own_clock: true, ..options }).unwrap();
        server.set_clock_rate(-1_000_000).unwrap();
        let released = Self::with_library(server, library::released(16).text);
        Self { voter: library::unmarked(&released.voter), ..released }
    }

    /// Makes a new server vote.
    pub(crate) fn of(server: Server) -> Self {
        Self::with_library(server, LIBRARY)
    }

    pub(crate) fn with_library(server: Server, text: &str) -> Self {
        let begun = Instant::now();
        server.command(&["FUNCTION", "LOAD", "REPLACE", text]).unwrap();
        library::call(&server, "lh_new", &[]).unwrap();
        let voter = start_set(&server);
        let started = Self { server, voter, begun };
        assert_eq!(started.quarantine(), None);
        started
    }

    /// Runs a command, and returns the reply as text.
    pub(crate) fn command(&self, args: &[&str]) -> String {
        self.server.command(args).unwrap().to_string()
    }

    pub(crate) fn join(&self, request: &JoinRequest) -> JoinReply {
        library::join(&self.server, request).unwrap()
    }

    /// The reason for a quarantine. `None` if the server votes.
    pub(crate) fn quarantine(&self) -> Option<String> {
        let joined = self.join(&JoinRequest::Look);
        assert_eq!(
            joined.voter.as_deref(),
            Some(self.voter.trim_end_matches(library::UNMARKED)),
            "it is still the same member"
        );
        joined.quarantine.map(|quarantine| {
            assert!(quarantine.left_ms <= QUARANTINE_MS, "{quarantine:?}");
            // It did not begin before the test.
            let lasts_ms = quarantine.left_ms + u64::try_from(self.begun.elapsed().as_millis()).unwrap();
            assert!(lasts_ms >= QUARANTINE_MS, "{quarantine:?}");
            quarantine.reason.to_string()
        })
    }

    pub(crate) fn run(&self, operations: &[Operation]) -> Result<BatchReply, String> {
        library::run(&self.server, &self.voter, operations)
    }

    /// Runs one operation in a batch that must run.
    pub(crate) fn ask(&self, operation: Operation) -> Reply {
        match self.run(&[operation]).unwrap() {
            BatchReply::Done { mut replies, .. } => replies.remove(0),
            other => panic!("nothing ran: {other:?}"),
        }
    }

    /// The owner of a lock, and its token.
    pub(crate) fn holder(&self, name: &str) -> Option<(OwnerId, FencingToken)> {
        let lock = library::show(&self.server, &[LeaseName::new(name).unwrap()]).remove(0).lock?;
        Some((lock.owner, lock.fence))
    }

    /// Steps a clock that stands still, and lets the library inspect the server on behalf of another namespace.
    #[cfg(target_os = "linux")]
    pub(crate) fn pass(&self, ms: i64) {
        self.server.step_clock(ms).unwrap();
        library::call(&self.server, "lh_join", &["another@0", "look"]).unwrap();
    }

    /// Runs the operations for so many thousands of names. Each must succeed.
    #[cfg(target_os = "linux")]
    pub(crate) fn fill(&self, thousands: usize, operations: impl Fn(&str) -> Vec<Operation>) {
        for thousand in 0..thousands {
            let batch =
                Vec::from_iter((0..1_000).flat_map(|number| operations(&format!("n{thousand}.{number}"))));
            let Ok(BatchReply::Done { replies, .. }) = self.run(&batch) else { panic!("nothing ran") };
            assert_eq!(replies.iter().find(|reply| !matches!(reply, Reply::Granted { .. })), None);
        }
    }

    /// Revokes the leases of the usual owner.
    #[cfg(target_os = "linux")]
    pub(crate) fn revoke(&self) {
        let key = library::space().revoked_key(ME);
        library::call(&self.server, "lh_write", &[library::SPACE, &key, "stuck", "65000"]).unwrap();
    }

    /// Acquires a lock that must be free.
    pub(crate) fn take(&self, name: &str) -> FencingToken {
        match self.ask(acquire(name)) {
            Reply::Granted { fence } => fence,
            other => panic!("{name}: {other:?}"),
        }
    }
}

/// Makes a server the only member of a new set, and returns its voter text.
pub(crate) fn start_set(server: &Server) -> String {
    let id = library::join(server, &JoinRequest::Look).unwrap().id;
    let accepted = library::join(server, &JoinRequest::Accept { id, record: set_of(id) }).unwrap();
    assert_eq!((accepted.record, accepted.voter), (Some(set_of(id)), None));
    let started = library::join(server, &JoinRequest::Start { set: SET, quarantine_ms: 0 }).unwrap();
    started.voter.unwrap().to_string()
}

pub(crate) fn set_of(id: MemberId) -> SetRecord {
    let members = vec![Member { id, address: "10.0.0.1:6379".into() }];
    SetRecord::first(SET, TTL_MS, members)
}

pub(crate) fn operation(name: &str, action: Action) -> Operation {
    Operation { name: LeaseName::new(name).unwrap(), owner: ME, action }
}

pub(crate) fn acquire(name: &str) -> Operation {
    operation(name, Action::Acquire { ttl_ms: 5_000, proposal: 0 })
}

/// Another client's request for the lock.
#[cfg(target_os = "linux")]
pub(crate) fn rival(name: &str) -> Operation {
    Operation { owner: OwnerId::new(0xb0b << 64), ..acquire(name) }
}

pub(crate) fn extend(name: &str, fence: FencingToken) -> Operation {
    operation(name, Action::Extend { ttl_ms: 5_000, fence })
}

pub(crate) fn restore(name: &str, fence: FencingToken) -> Operation {
    operation(name, Action::Restore { ttl_ms: 5_000, fence })
}

pub(crate) fn validate(name: &str) -> Operation {
    operation(name, Action::Validate)
}

pub(crate) fn release(name: &str) -> Operation {
    operation(name, Action::Release)
}

/// Waits until a condition holds.
pub(crate) fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(20), "not within 20 s: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Makes a server a replica of another one, and waits until it has the data.
pub(crate) fn follow(replica: &Server, master: &Server) {
    replica.command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    eventually("it has the master's data", || {
        let info = replica.command(&["INFO", "replication"]);
        info.is_ok_and(|info| info.to_string().contains("master_link_status:up"))
    });
}

pub(crate) fn promote(server: &Server) {
    server.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
}
