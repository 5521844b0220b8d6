//! Tests which sets get a directory's permits.

use std::sync::Arc;

use leasehold_proto::engine::{DirectoryEvent, Permit};
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::{SetId, Sets};

use crate::support::T0;

const PERMIT: Permit = Permit::Until(T0.plus_ms(10_000));

/// Changes the list. Each of its sets is known by one number.
fn list(sets: &mut Sets<u32>, numbers: &[u32]) -> Vec<(u32, Permit)> {
    let list = SetList::new(SetId::new(1), 20_000, numbers.iter().map(|&number| [number; 3]).collect());
    sets.handle(&DirectoryEvent::List(list.map(Arc::new)), |list| {
        list.into_iter().flat_map(SetList::sets).map(|tags| tags[0]).collect()
    })
}

fn permit(sets: &mut Sets<u32>, permit: Permit) -> Vec<(u32, Permit)> {
    sets.handle(&DirectoryEvent::Permit(permit), |_| panic!("a permit starts no set"))
}

#[test]
fn each_listed_set_gets_permits_and_refusals() {
    let mut sets = Sets::default();
    assert_eq!(list(&mut sets, &[1, 2]), []);
    for message in [PERMIT, Permit::Refused] {
        assert_eq!(permit(&mut sets, message), [(1, message), (2, message)]);
    }
}

#[test]
fn no_permit_passes_from_one_list_to_another() {
    let mut sets = Sets::default();
    list(&mut sets, &[1, 2]);
    permit(&mut sets, PERMIT);
    assert_eq!(list(&mut sets, &[3, 4]), [(1, Permit::Retired), (2, Permit::Retired)]);
    assert_eq!(sets.listed(), [3, 4]);
    assert_eq!(permit(&mut sets, PERMIT), [(3, PERMIT), (4, PERMIT)]);
}

#[test]
fn sets_are_retired_once_when_the_directory_becomes_an_ordinary_set() {
    let mut sets = Sets::default();
    list(&mut sets, &[1, 2]);
    assert_eq!(list(&mut sets, &[]), [(1, Permit::Retired), (2, Permit::Retired)]);
    assert_eq!(permit(&mut sets, PERMIT), []);
    assert_eq!(list(&mut sets, &[1, 2]), []);
}
