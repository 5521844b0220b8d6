//! Tests that a server that is out of memory still renews and releases locks, but grants none.

use leasehold_proto::wire::BatchReply;
use leasehold_proto::{FencingToken, JoinRequest, Reply};

use crate::library::run_by;
use crate::member::{VotingServer, acquire, extend, release, restore, validate};

#[test]
fn out_of_memory_leases_are_kept_and_none_is_granted() {
    let subject = VotingServer::start();
    let fence = subject.take("job");
    subject.command(&["CONFIG", "SET", "maxmemory", "1"]);
    let operations = [
        acquire("other"),
        restore("other", fence),
        extend("job", FencingToken::new(fence.get() + 1)),
        validate("job"),
        release("job"),
    ];
    let refused = subject.run(&operations).unwrap_err();
    assert!(refused.starts_with("OOM"), "Redis refuses it whole: {refused}");

    let reply = run_by(&subject.server, "lh_run_oom", &subject.voter, &operations).unwrap();
    let BatchReply::Done { replies, .. } = reply else { panic!("{reply:?}") };
    for reply in &replies[..2] {
        assert!(matches!(reply, Reply::Refused(reason) if reason.starts_with("OOM")), "{reply:?}");
    }
    let extended = FencingToken::new(fence.get() + 1);
    assert_eq!(replies[2..], [Reply::Granted { fence: extended }, Reply::Granted { fence }, Reply::Released]);
    assert_eq!(subject.holder("other"), None);
    assert_eq!(subject.join(&JoinRequest::Look).trouble, None);
    assert_eq!(subject.quarantine(), None);
}

#[test]
fn a_batch_that_runs_out_of_memory_half_way_writes_whole_votes_only() {
    let subject = VotingServer::start();
    subject.take("held");
    subject.command(&["CONFIG", "SET", "maxmemory", "1"]);
    // The server checks its memory before a script's first write, and not after it.
    let operations = [acquire("before"), release("held"), acquire("after")];
    let reply = run_by(&subject.server, "lh_run_oom", &subject.voter, &operations).unwrap();
    let BatchReply::Done { replies, .. } = reply else { panic!("{reply:?}") };
    assert!(matches!(replies[0], Reply::Refused(_)), "{replies:?}");
    assert_eq!(replies[1], Reply::Released);
    assert_eq!(subject.holder("before"), None);
    assert!(matches!(replies[2], Reply::Refused(_)), "{replies:?}");
    assert_eq!(subject.holder("after"), None);
}
