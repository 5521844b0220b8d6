//! Tests the format of a directory's record, which set has a name, and what a move makes of the list.

use leasehold_proto::membership::directory::{is_of_listed_set, set_of};
use leasehold_proto::membership::set_move::{SetMove, Step};
use leasehold_proto::{JoinReply, JoinRequest, LeaseName, MemberId, SetId, SetRecord};

const MEMBERS: &str = "failovers;sets=20000:1.2.3+4.5.6;0000000000000001@slot/1";

fn parse(members: &str) -> Option<SetRecord> {
    SetRecord::parse("00000000000000ab", 30_000, members, "-")
}

#[test]
fn the_format_of_a_list_and_the_set_of_a_name_never_change() {
    let record = parse(MEMBERS).unwrap();
    assert_eq!(record.members_text(), MEMBERS);
    let list = record.list.unwrap();
    assert_eq!(list.namespace("lh", 1), "lh:00000000000000ab:2");
    // Its CRC-32C is e3069283.
    assert_eq!(set_of(&LeaseName::new("123456789").unwrap(), &[0, 1, 2, 3, 4]), Some(&(0x283 % 5)));
    for (right, wrong) in [("20000", "20001"), ("+4.5.6", ""), ("4.5.6", "4.5"), ("failovers;", "")] {
        assert_eq!(parse(&MEMBERS.replace(right, wrong)), None, "{right} as {wrong}");
    }
}

#[test]
fn other_namespaces_are_not_taken_for_listed_sets() {
    assert!(is_of_listed_set("lh", "lh:00000000000000ab:2:{4}:member"));
    for key in ["lh:{4}:member", "lh:shop:00000000000000ab:2:{4}:member", "lh:00000000000000ab:{4}:member"] {
        assert!(!is_of_listed_set("lh", key), "{key}");
    }
}

#[test]
fn a_move_from_a_directory_waits_30_s_with_or_without_a_new_list() {
    for (sets, ttl_ms, list) in
        [(vec![[1, 2, 3], [4, 5, 6]], 30_000, Some("5000:1.2.3+4.5.6")), (Vec::new(), 5_000, None)]
    {
        let endpoints = vec![("slot/2".into(), true), ("slot/1".into(), false)];
        let mut command = SetMove::new(SetId::new(7), 5_000, endpoints, Vec::new()).unwrap().with_sets(sets);
        let blank = |id| JoinReply::blank(MemberId::new(id));
        let old = JoinReply { record: parse(MEMBERS), voter: Some("voter".into()), ..blank(1) };
        for _ in 0..2 {
            command.handle_replies(vec![Some(blank(2)), Some(old.clone())]).unwrap();
            command.handle_saved();
        }
        let Step::Ask(calls) = command.poll_step() else { panic!("no calls") };
        let JoinRequest::Accept { record, .. } = &calls[1].1 else { panic!("{calls:?}") };
        assert_eq!((record.ttl_ms, command.quarantine_ms()), (ttl_ms, 30_000));
        assert_eq!(record.list.as_ref().map(ToString::to_string).as_deref(), list);
    }
}
