//! Tests a client that still reaches an old primary, and none of its Sentinels.

use leasehold_proto::membership::{Membership, NextStep};
use leasehold_proto::server::store::Store;
use leasehold_proto::{JoinRequest, Space};

use crate::support::{at_ms, id};

/// The servers' time at the start.
const BEGIN_US: u64 = 1_800_000_000_000_000;

fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

/// Lets a new client make its calls for some seconds. Returns which of its endpoints vote, and whether it proposed a roster.
fn play(mut stores: [&mut Store; 3], from_ms: u64, is_first_named: bool) -> ([bool; 3], bool) {
    let mut client =
        Membership::new(["sentinel/a", "sentinel/b", "sentinel/c"].map(Into::into).to_vec(), 1_000);
    let (mut votes, mut has_proposed) = ([false; 3], false);
    for ms in (from_ms..from_ms + 4_000).step_by(50) {
        for (place, store) in stores.iter_mut().enumerate() {
            let step = client.next_step(at_ms(ms), id(place));
            votes[place] = matches!(step, NextStep::Votes(_));
            if let NextStep::Join(request) = step {
                has_proposed |= matches!(request, JoinRequest::Propose(_));
                let mut reply = store.join(&space(), &request, BEGIN_US + ms * 1_000).unwrap();
                reply.is_named = place > 0 || is_first_named;
                client.handle_join(at_ms(ms), at_ms(ms), id(place), request, reply);
            }
        }
    }
    (votes, has_proposed)
}

#[test]
fn it_keeps_a_place_that_it_has_and_does_not_displace_its_successor() {
    let [mut old, mut new, mut b, mut c] = [1, 2, 3, 4].map(|number| Store::new(number << 48));
    assert_eq!(play([&mut old, &mut b, &mut c], 0, true), ([true; 3], true));
    assert_eq!(play([&mut old, &mut b, &mut c], 10_000, false), ([true; 3], false));

    new.restart_from(&old, 5 << 48);
    assert_eq!(play([&mut new, &mut b, &mut c], 20_000, true), ([true; 3], true));
    assert_eq!(play([&mut old, &mut b, &mut c], 30_000, false), ([false, true, true], false));
    // After a fail-back, the Sentinels name it again.
    assert_eq!(play([&mut old, &mut b, &mut c], 40_000, true), ([true; 3], true));
}
