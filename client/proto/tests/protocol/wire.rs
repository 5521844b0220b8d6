//! Tests encoding operations and decoding replies: both are reversible, and invalid replies are rejected.

use leasehold_proto::wire::{
    Arguments, BatchReply, Field, Function, WireError, decode_batch, decode_join, decode_number,
};
use leasehold_proto::{
    Action, FencingToken, JoinReply, LeaseName, Member, MemberId, Operation, OwnerId, Quarantine, Reply,
    SetId, SetRecord, Space,
};
use proptest::prelude::{Just, Strategy, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest};

/// A reply's field that owns its data.
#[derive(Clone, Debug)]
enum Owned {
    Int(i64),
    Text(Vec<u8>),
    Other,
}

impl Owned {
    fn text(text: &str) -> Self {
        Self::Text(text.as_bytes().to_vec())
    }

    fn field(&self) -> Field<'_> {
        match self {
            Self::Int(number) => Field::Int(*number),
            Self::Text(bytes) => Field::Text(bytes),
            Self::Other => Field::Other,
        }
    }
}

fn batch(fields: &[Owned], operations: usize) -> Result<BatchReply, WireError> {
    decode_batch(fields.iter().map(Owned::field), operations)
}

/// The library's encoding of a reply. The numbers are repeated here, so that a change on either side is
/// noticed.
fn library_fields(reply: &Reply) -> [Owned; 2] {
    let number = |value: u64| Owned::Int(i64::try_from(value).unwrap());
    match reply {
        Reply::Granted { fence } => [Owned::Int(1), number(fence.get())],
        Reply::Released => [Owned::Int(2), Owned::Int(0)],
        Reply::Held { left_ms } => [Owned::Int(3), number(*left_ms)],
        Reply::Waiting { left_ms, ahead, is_far } => {
            [Owned::Int(10), number(u64::from(*is_far) << 52 | u64::from(*ahead) << 32 | left_ms)]
        }
        Reply::Missing => [Owned::Int(4), Owned::Int(0)],
        Reply::Superseded => [Owned::Int(6), Owned::Int(0)],
        Reply::Quarantined { left_ms } => [Owned::Int(7), number(*left_ms)],
        Reply::TtlTooLong { max_ms } => [Owned::Int(8), number(*max_ms)],
        Reply::Revoked(reason) => [Owned::Int(9), Owned::text(&format!("REVOKED {reason}"))],
        Reply::Refused(reason) => [Owned::Int(9), Owned::text(reason)],
        Reply::NotSent(_) | Reply::Dropped(_) | Reply::Unknown(_) | Reply::Contradicted => {
            unreachable!("no endpoint answers that")
        }
    }
}

fn positive() -> impl Strategy<Value = u64> {
    0..=u64::try_from(i64::MAX).unwrap()
}

fn replies() -> impl Strategy<Value = Reply> {
    prop_oneof![
        positive().prop_map(|token| Reply::Granted { fence: FencingToken::new(token) }),
        Just(Reply::Released),
        positive().prop_map(|left_ms| Reply::Held { left_ms }),
        (any::<u32>(), 0..leasehold_proto::wire::FAR).prop_map(|(left_ms, ahead)| Reply::Waiting {
            left_ms: left_ms.into(),
            ahead,
            is_far: left_ms % 2 == 1
        }),
        Just(Reply::Missing),
        Just(Reply::Superseded),
        positive().prop_map(|left_ms| Reply::Quarantined { left_ms }),
        positive().prop_map(|max_ms| Reply::TtlTooLong { max_ms }),
        "\\PC{0,40}".prop_map(|reason| Reply::Revoked(reason.into())),
        "\\PC{0,40}".prop_map(|reason| Reply::Refused(reason.into())),
    ]
}

fn fields() -> impl Strategy<Value = Owned> {
    prop_oneof![
        any::<i64>().prop_map(Owned::Int),
        (-3i64..12).prop_map(Owned::Int),
        prop::collection::vec(any::<u8>(), 0..20).prop_map(Owned::Text),
        Just(Owned::Other),
    ]
}

fn operations() -> impl Strategy<Value = Operation> {
    let fence = any::<u64>().prop_map(FencingToken::new);
    let action = prop_oneof![
        (any::<u32>(), any::<u64>()).prop_map(|(ttl_ms, proposal)| Action::Acquire { ttl_ms, proposal }),
        (any::<u32>(), any::<u64>(), 0u64..2).prop_map(|(ttl_ms, proposal, waited)| {
            Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal.saturating_sub(waited) }
        }),
        (any::<u32>(), fence.clone()).prop_map(|(ttl_ms, fence)| Action::Extend { ttl_ms, fence }),
        (any::<u32>(), fence.clone()).prop_map(|(ttl_ms, fence)| Action::Restore { ttl_ms, fence }),
        fence.prop_map(|fence| Action::AdvanceToken { fence }),
        Just(Action::Validate),
        any::<u32>().prop_map(|period_ms| Action::LastStart { period_ms }),
        any::<u32>().prop_map(|period_ms| Action::RecordStart { period_ms }),
        Just(Action::Release),
    ];
    ("[a-z0-9][a-z0-9_.:-]{0,30}", any::<u128>(), action).prop_map(|(name, owner, action)| Operation {
        name: LeaseName::new(&name).unwrap(),
        owner: OwnerId::new(owner),
        action,
    })
}

/// Parses arguments as described at the beginning of `server/batch.lua`.
fn read(arguments: &[String]) -> Vec<Operation> {
    let mut rest = arguments;
    let mut operations = Vec::new();
    while let [code, name, owner, tail @ ..] = rest {
        assert_eq!(owner.len(), 32, "an owner is 32 digits, or the script cuts it wrong");
        let name = LeaseName::new(name).unwrap();
        let stripe = name.stripe().to_string();
        let number = |text: &String| text.parse::<u64>().unwrap();
        let ttl_ms = |text: &String| text.parse::<u32>().unwrap();
        let (action, length) = match (code.as_str(), tail) {
            ("a", [proposal, found, ttl, ..]) if *found == stripe => {
                (Action::Acquire { ttl_ms: ttl_ms(ttl), proposal: number(proposal) }, 6)
            }
            ("w", [proposal, found, ttl, ..]) if *found == stripe => {
                let proposal = number(proposal);
                (Action::AcquireOrWait { ttl_ms: ttl_ms(ttl), proposal, ticket: proposal }, 6)
            }
            ("q", [proposal, found, ttl, ticket, ..]) if *found == stripe => {
                let (proposal, ticket) = (number(proposal), number(ticket));
                (Action::AcquireOrWait { ttl_ms: ttl_ms(ttl), proposal, ticket }, 7)
            }
            ("e", [token, found, ttl, ..]) if *found == stripe => {
                (Action::Extend { ttl_ms: ttl_ms(ttl), fence: FencingToken::new(number(token)) }, 6)
            }
            ("h", [token, found, ttl, ..]) if *found == stripe => {
                (Action::Restore { ttl_ms: ttl_ms(ttl), fence: FencingToken::new(number(token)) }, 6)
            }
            ("r", [token, found, ..]) if *found == stripe => {
                (Action::AdvanceToken { fence: FencingToken::new(number(token)) }, 5)
            }
            ("m", [period, ..]) => (Action::LastStart { period_ms: ttl_ms(period) }, 4),
            ("t", [period, ..]) => (Action::RecordStart { period_ms: ttl_ms(period) }, 4),
            ("v", _) => (Action::Validate, 3),
            ("x", _) => (Action::Release, 3),
            other => panic!("no operation of the script: {other:?}"),
        };
        let owner = OwnerId::new(u128::from_str_radix(owner, 16).unwrap());
        operations.push(Operation { name, owner, action });
        rest = &rest[length..];
    }
    assert!(rest.is_empty(), "{rest:?} is left over");
    operations
}

const VOTER: &str = "5e7:1d";

fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

fn texts(arguments: &Arguments) -> Vec<String> {
    arguments.iter().map(|bytes| String::from_utf8(bytes.to_vec()).unwrap()).collect()
}

#[test]
fn an_acquire_reads_as_the_library_says() {
    let operation = Operation {
        name: LeaseName::new("job").unwrap(),
        owner: OwnerId::new(0xabc),
        action: Action::Acquire { ttl_ms: 5_000, proposal: 1_763_806_000_123_457 },
    };
    let arguments = Arguments::encode(&space(), VOTER, &[operation]);
    let owner = format!("{:032x}", 0xabc);
    assert_eq!(
        texts(&arguments),
        ["lh@0", "5e7:1d+", "a", "job", &owner, "1763806000123457", "2065", "5000"]
    );
}

#[test]
fn one_acquire_and_one_release_have_functions_of_their_own() {
    let name = LeaseName::new("job").unwrap();
    let operation = |action| Operation { name: name.clone(), owner: OwnerId::new(0xabc), action };
    let owner = format!("{:032x}", 0xabc);
    let encode = |operation: &Operation| {
        let (function, arguments) =
            Arguments::encode_shortest(&space(), VOTER, std::slice::from_ref(operation));
        (function, texts(&arguments))
    };
    let strings = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();

    let acquire = operation(Action::Acquire { ttl_ms: 5_000, proposal: 7 });
    assert_eq!(
        encode(&acquire),
        (
            Function::Acquire,
            strings(&["lh@0 5e7:1d+", "lh:lock:job", &format!("{owner}:7"), "lh:fence:2065", "5000", "0"])
        )
    );
    let granted = vec![Reply::Granted { fence: FencingToken::new(7) }];
    let done = BatchReply::Done { server_time_us: Some(9), replies: granted };
    assert_eq!(decode_number(9, std::slice::from_ref(&acquire)), Ok(done));

    let wait = operation(Action::AcquireOrWait { ttl_ms: 5_000, proposal: 7, ticket: 6 });
    assert_eq!(
        encode(&wait),
        (
            Function::Acquire,
            strings(&["lh@0 5e7:1d+", "lh:lock:job", &format!("{owner}:7"), "lh:fence:2065", "5000", "6"])
        )
    );

    let release = operation(Action::Release);
    assert_eq!(
        encode(&release),
        (Function::Release, strings(&["lh@0 5e7:1d+", "lh:lock:job", &format!("{owner}:")]))
    );
    let done = BatchReply::Done { server_time_us: None, replies: vec![Reply::Released] };
    assert_eq!(decode_number(0, std::slice::from_ref(&release)), Ok(done));

    let validate = operation(Action::Validate);
    assert_eq!(encode(&validate).0, Function::Run);
    let two = [acquire.clone(), validate.clone()];
    for (number, operations) in
        [(-1, &[acquire][..]), (5, &[release]), (5, &[validate]), (5, &two[..]), (0, &[])]
    {
        assert_eq!(decode_number(number, operations), Err(WireError), "{number} to {operations:?}");
    }
}

proptest! {
    #[test]
    fn operations_travel_whole_and_in_order(batch in prop::collection::vec(operations(), 0..64)) {
        let arguments = Arguments::encode(&space(), VOTER, &batch);
        prop_assert_eq!(read(&texts(&arguments)[2..]), batch);
        prop_assert_eq!(arguments.iter().len(), arguments.iter().count());
    }

    #[test]
    fn an_owner_reads_the_same_in_a_lock_and_in_a_log(owner in any::<u128>()) {
        let owner = OwnerId::new(owner);
        prop_assert_eq!(String::from_utf8(owner.hex().to_vec()).unwrap(), owner.to_string());
    }

    #[test]
    fn replies_come_back_as_they_were_given(replies in prop::collection::vec(replies(), 0..64), time_us in positive()) {
        let mut fields = vec![Owned::Int(i64::try_from(time_us).unwrap())];
        fields.extend(replies.iter().flat_map(library_fields));
        let count = replies.len();
        prop_assert_eq!(batch(&fields, count), Ok(BatchReply::Done { server_time_us: Some(time_us), replies }));
        // With a missing field, or an additional reply, this is not a valid reply to the batch.
        prop_assert_eq!(batch(&fields[..fields.len() - 1], count), Err(WireError));
        prop_assert_eq!(batch(&fields, count + 1), Err(WireError));
        fields.extend(library_fields(&Reply::Missing));
        prop_assert_eq!(batch(&fields, count), Err(WireError));
    }

    #[test]
    fn no_fields_whatever_make_a_decoder_panic(fields in prop::collection::vec(fields(), 0..40), count in 0usize..20) {
        if let Ok(BatchReply::Done { replies, .. }) = batch(&fields, count) {
            prop_assert_eq!(replies.len(), count);
            prop_assert_eq!(fields.len(), 1 + 2 * count);
        }
        let _ = decode(&fields);
    }
}

#[test]
fn a_negative_number_is_no_token_and_no_time() {
    for code in [1, 3, 7, 8, 10] {
        assert_eq!(
            batch(&[Owned::Int(5), Owned::Int(code), Owned::Int(-1)], 1),
            Err(WireError),
            "code {code}"
        );
    }
    assert_eq!(batch(&[Owned::Int(-3)], 0), Err(WireError));
}

#[test]
fn a_code_of_a_newer_version_leaves_one_vote_unknown_and_the_others_standing() {
    for code in [0, 11, -1, i64::MAX, i64::MIN] {
        let fields = [Owned::Int(5), Owned::Int(code), Owned::Int(0), Owned::Int(2), Owned::Int(0)];
        let Ok(BatchReply::Done { replies, .. }) = batch(&fields, 2) else { panic!("code {code}") };
        assert!(matches!(replies[..], [Reply::Unknown(_), Reply::Released]), "code {code}: {replies:?}");
    }
}

#[test]
fn a_revocation_is_a_refusal_that_older_clients_understand() {
    let reply = batch(&[Owned::Int(5), Owned::Int(9), Owned::text("REVOKED it is stuck")], 1);
    let replies = vec![Reply::Revoked("it is stuck".into())];
    assert_eq!(reply, Ok(BatchReply::Done { server_time_us: Some(5), replies }));
}

#[test]
fn a_value_of_another_kind_is_no_reply() {
    for code in [1, 3, 7, 8, 10] {
        assert_eq!(batch(&[Owned::Int(5), Owned::Int(code), Owned::text("1")], 1), Err(WireError));
    }
    assert_eq!(batch(&[Owned::Int(5), Owned::Int(9), Owned::Int(1)], 1), Err(WireError));
    assert_eq!(batch(&[Owned::Int(5), Owned::Other, Owned::Int(1)], 1), Err(WireError));
    assert_eq!(batch(&[], 0), Err(WireError));
}

#[test]
fn a_batch_that_did_not_run_says_why() {
    let refused = batch(&[Owned::Int(-1), Owned::text("it is a replica now")], 3);
    assert_eq!(refused, Ok(BatchReply::NotAdmitted("it is a replica now".into())));
    assert_eq!(batch(&[Owned::Int(-1)], 3), Err(WireError));
}

/// The reply of an endpoint that belongs to a set.
fn joined() -> Vec<Owned> {
    let (set, id) = (SetId::new(0xa), MemberId::new(0xb));
    let texts = [format!("{set}:{id}"), id.to_string(), set.to_string(), format!("{id}@10.0.0.1:6379")];
    let [voter, id, set, members] = texts.map(|text| Owned::text(&text));
    let (from, reason, trouble) = (Owned::text("-"), Owned::text("it restarted"), Owned::text(""));
    vec![
        Owned::Int(7),
        Owned::Int(1),
        voter,
        id,
        set,
        Owned::Int(30_000),
        members,
        from,
        Owned::Int(20),
        reason,
        trouble,
        Owned::text("000000000000000c"),
        Owned::text("-"),
        Owned::text(""),
        Owned::Int(0),
        Owned::Int(-1),
        Owned::Int(0),
        Owned::Int(0),
        Owned::Int(0),
        Owned::Int(0),
        Owned::Int(0),
        Owned::Int(0),
        Owned::text(""),
        Owned::text("it restarted"),
        Owned::Int(0),
        Owned::Int(1),
        Owned::text("-"),
        Owned::text(""),
        Owned::text("10.0.0.1:6379|a%7Cb:1"),
        Owned::Int(1),
        Owned::Int(-1),
        Owned::text(""),
    ]
}

fn decode(fields: &[Owned]) -> Result<JoinReply, WireError> {
    decode_join(fields.iter().map(Owned::field))
}

#[test]
fn an_endpoint_says_to_which_set_it_belongs_and_whether_it_votes() {
    let reply = decode(&joined()).unwrap();
    let members = vec![Member { id: MemberId::new(0xb), address: "10.0.0.1:6379".into() }];
    let record = SetRecord::first(SetId::new(0xa), 30_000, members);
    assert_eq!(reply.record, Some(record));
    assert_eq!(reply.voter.as_deref(), Some("000000000000000a:000000000000000b"));
    assert_eq!(
        reply.quarantine,
        Some(Quarantine { left_ms: 20, reason: "it restarted".into(), is_precaution: false })
    );
    assert_eq!((reply.trouble, reply.lists_locks, reply.page), (None, true, None));
    assert_eq!(reply.home, ["10.0.0.1:6379".into(), "a|b:1".into()]);
    assert_eq!((reply.has_counted, reply.other_database), (true, None));
    // A later library may put further fields before a page.
    let page = [Owned::Int(7), Owned::text("page"), Owned::Int(1), Owned::Int(2), Owned::Int(-3)];
    let with_lock = |key| {
        let lock = [Owned::Int(8), Owned::text("l"), Owned::text(key), Owned::text("a:1"), Owned::Int(5)];
        decode(&Vec::from_iter(joined().into_iter().chain(page.clone()).chain(lock)))
    };
    assert_eq!(with_lock("lh:"), Err(WireError));
    let page = with_lock("lh:lock:job").unwrap().page.unwrap();
    assert_eq!((page.next, page.sealed, page.complete_ms, &*page.notes[0].name), (1, 2, -3, "job"));

    let mut blank = joined();
    blank[2] = Owned::text("");
    blank[4] = Owned::text("-");
    blank[6] = Owned::text("-");
    blank[8] = Owned::Int(0);
    let reply = decode(&blank).unwrap();
    assert_eq!((reply.voter, reply.record, reply.quarantine), (None, None, None));
}

#[test]
fn a_code_says_whether_a_quarantine_is_a_precaution() {
    let is_precaution = |reason: &str, code: i64| {
        let mut fields = joined();
        fields[9] = Owned::text(reason);
        fields[14] = Owned::Int(code);
        decode(&fields).unwrap().quarantine.unwrap().is_precaution
    };
    assert!(is_precaution("any words", 1) && !is_precaution("it has no record of earlier votes", 0));
}

#[test]
fn an_answer_that_lacks_something_is_none() {
    for len in 0..joined().len() {
        assert_eq!(decode(&joined()[..len]), Err(WireError), "{len} fields");
    }
    for place in 0..joined().len() {
        let mut wrong = joined();
        wrong[place] = Owned::Other;
        assert_eq!(decode(&wrong), Err(WireError), "field {place}");
    }
}

proptest! {
    #[test]
    fn members_are_read_as_they_were_written(addresses in prop::collection::vec("\\PC{0,30}", 1..5), failovers in prop::bool::ANY) {
        let member = |(id, address): (u64, &String)| Member { id: MemberId::new(id), address: address.as_str().into() };
        let members = (7..).zip(&addresses).map(member).collect();
        let record = SetRecord { failovers, ..SetRecord::first(SetId::new(1), 1, members) };
        let text = record.members_text();
        prop_assert!(!text.contains([' ', '=', '\n']), "{text}");
        prop_assert_eq!(SetRecord::parse(&record.set.to_string(), 1, &text, "-"), Some(record));
    }
}

#[test]
fn a_batch_has_complete_keys() {
    let name = LeaseName::new("job").unwrap();
    let actions = [Action::Release, Action::Acquire { ttl_ms: 9, proposal: 7 }, Action::Validate];
    let batch = actions.map(|action| Operation { name: name.clone(), owner: OwnerId::new(0), action });
    let (function, arguments) = Arguments::encode_shortest(&space(), VOTER, &batch);
    let words = texts(&arguments).join("|").replace(&"0".repeat(32), "ME");
    let expected = "lh@0 5e7:1d+|XAv|9|lh:lock:job|ME:|lh:lock:job|ME:7|lh:fence:2065|job|ME";
    assert_eq!((function, &*words), (Function::Batch, expected));
    let replies = vec![Reply::Released, Reply::Granted { fence: FencingToken::new(7) }];
    assert_eq!(decode_number(5, &batch[..2]), Ok(BatchReply::Done { server_time_us: Some(5), replies }));
}

#[test]
fn renewals_with_one_ttl_take_the_fast_path() {
    let (name, fence) = (LeaseName::new("job").unwrap(), FencingToken::new(7));
    let actions = [
        Action::Acquire { ttl_ms: 8, proposal: 6 },
        Action::Extend { ttl_ms: 9, fence },
        Action::Extend { ttl_ms: 8, fence },
    ];
    let batch = actions.map(|action| Operation { name: name.clone(), owner: OwnerId::new(0), action });
    let (fast, general) = ("lh:lock:job|ME:7|lh:fence:2065", "job|ME|7|2065");
    let acquire = "lh:lock:job|ME:6|lh:fence:2065";
    for (batch, expected) in [
        (&batch[..], format!(" 5e7:1d+|QYe|9|{acquire}|8|0|{fast}|{general}|8")),
        (&batch[1..2], format!(" 5e7:1d+|Y|9|{fast}")),
    ] {
        let mut arguments = Arguments::default();
        assert_eq!(arguments.set_shortest(&space(), VOTER, batch), Function::Batch);
        assert_eq!(texts(&arguments).join("|").replace(&"0".repeat(32), "ME"), format!("lh@0{expected}"));
    }
    let replies = vec![Reply::Granted { fence }];
    assert_eq!(decode_number(5, &batch[1..2]), Ok(BatchReply::Done { server_time_us: Some(5), replies }));
}
