//! An endpoint's data, written by any program. Each line is `key=value`, or `key~value` for a key that expires; keys
//! have no namespace. A client then adds the endpoint to a set, if possible, and runs every operation.

use leasehold_proto::server::store::{Store, Value};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{
    Action, ClientId, FencingToken, JoinRequest, LeaseName, Member, Operation, OwnerId, Reply, SetId,
    SetRecord, Space, Vote,
};

const NOW_US: u64 = 1_700_000_000_000_000;
const TTL_MS: u32 = 5_000;
const LINES_MAX: usize = 32;
const SET: SetId = SetId::new(5);

pub(super) fn run(text: &str) {
    let space = Space { namespace: "lh".to_owned(), database: 0 };
    let mut store = Store::new(1);
    for line in text.lines().take(LINES_MAX) {
        let Some(at) = line.find(['=', '~']) else { continue };
        let key = format!("lh:{}", &line[..at]);
        let value = &line[at + 1..];
        let ttl_ms = (line.as_bytes()[at] == b'~').then_some(60_000);
        let value = if value == "*" { Value::OtherType } else { Value::Text(value.to_owned()) };
        store.set(&key, value, ttl_ms, NOW_US);
    }
    let mut ask = |request: &JoinRequest| store.join(&space, request, NOW_US).expect("a master answers");
    let found = ask(&JoinRequest::Look);
    let joined = if found.record.is_none() {
        let members = vec![Member { id: found.id, address: "a:1".into() }];
        let record = SetRecord::first(SET, 30_000, members);
        ask(&JoinRequest::Accept { id: found.id, record });
        ask(&JoinRequest::Start { set: SET, quarantine_ms: 0 })
    } else {
        found.clone()
    };
    assert!(joined.quarantine.is_some(), "data of another process is trusted");
    // Looking again changes nothing.
    assert_eq!(ask(&JoinRequest::Look), joined);
    let Some(voter) = joined.voter else { return };
    for reply in act(&mut store, &space, &voter, joined.quarantine.is_some()) {
        // The endpoint drew this token. Locks in the input may contain any token.
        if let Reply::Granted { fence } = reply
            && !text.contains("lock:")
        {
            assert!(fence.get() < 1 << 53, "a token that Lua cannot count");
        }
    }
}

fn act(store: &mut Store, space: &Space, voter: &str, in_quarantine: bool) -> Vec<Reply> {
    let name = LeaseName::new("a").expect("a name");
    let owner = OwnerId::of(ClientId::new(7), 9);
    let fence = FencingToken::new(5);
    let actions = [
        Action::Validate,
        Action::Extend { ttl_ms: TTL_MS, fence },
        Action::Restore { ttl_ms: TTL_MS, fence },
        Action::Grace { ttl_ms: TTL_MS },
        Action::AdvanceToken { fence },
        Action::Acquire { ttl_ms: TTL_MS, proposal: NOW_US },
        Action::AcquireOrWait { ttl_ms: TTL_MS, proposal: NOW_US, ticket: NOW_US },
        Action::Release,
    ];
    let operations = actions.map(|action| Operation { name: name.clone(), owner, action });
    let Ok(BatchReply::Done { replies, .. }) = store.run(space, voter, &operations, NOW_US) else {
        panic!("it no longer votes as {voter}");
    };
    assert_eq!(replies.len(), operations.len());
    for (reply, Operation { action, .. }) in replies.iter().zip(&operations) {
        let votes = reply.vote() == Vote::Yes && !matches!(action, Action::Validate);
        assert!(!in_quarantine || !votes, "{action:?} counts in quarantine: {reply:?}");
    }
    replies
}
