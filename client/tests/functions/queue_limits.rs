//! Tests the bounds on the memory of wait queues.

use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, ClientId, JoinRequest, LeaseName, OwnerId, Reply};
use leasehold_test_servers::ServerOptions;

use crate::library;
use crate::member::VotingServer;
use crate::memory_bounds::lua_bytes;
use crate::waiting::{FIRST, HOLDER, operation};

/// Lets so many clients wait for each of so many held names. Each must be told that it waits. Returns how many have a place.
fn crowd(subject: &VotingServer, names: usize, clients: u64) -> u32 {
    let proposal = subject.join(&JoinRequest::Look).server_time_us;
    let names: Vec<_> = (0..names).map(|number| format!("name:{number}")).collect();
    names.iter().for_each(|name| _ = subject.take_as(name, HOLDER, 30_000));
    for (number, name) in (0..).zip(&names) {
        let wait = |client| {
            let (id, proposal) = (1_000 + number * clients + client, proposal + number * clients + client);
            operation(
                name,
                OwnerId::of(ClientId::new(id), 0),
                Action::AcquireOrWait { ttl_ms: 1_000, proposal, ticket: proposal },
            )
        };
        let Ok(BatchReply::Done { replies, .. }) = subject.run(&Vec::from_iter((0..clients).map(wait)))
        else {
            panic!("nothing ran")
        };
        assert_eq!(replies.iter().find(|reply| !matches!(reply, Reply::Waiting { .. })), None);
    }
    let names: Vec<_> = names.iter().map(|name| LeaseName::new(name).unwrap()).collect();
    names
        .chunks(256)
        .flat_map(|names| library::show(&subject.server, names))
        .map(|record| record.waiters)
        .sum()
}

#[test]
fn queues_take_at_most_32_mb_and_are_freed_while_anybody_calls() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    let empty_bytes = lua_bytes(&subject);
    assert!((40_000..50_000).contains(&crowd(&subject, 100, 500)));
    let full_bytes = lua_bytes(&subject) - empty_bytes;
    assert!((24_000_000..=32_000_000).contains(&full_bytes), "{full_bytes}");

    let call_later = || {
        subject.server.step_clock(1_000).unwrap();
        library::call(&subject.server, "lh_join", &["another@0", "look"]).unwrap();
    };
    call_later();
    assert!(
        lua_bytes(&subject) > empty_bytes + full_bytes * 9 / 10,
        "freeing all in one call would stall the server"
    );
    (0..50).for_each(|_| call_later());
    assert!(lua_bytes(&subject) < empty_bytes + full_bytes / 50);
}

#[test]
fn they_get_their_share_without_eviction_too_and_no_lock_or_claim_is_refused() {
    let subject = VotingServer::with_still_clock(ServerOptions::default().setting("maxmemory", "9200000"));
    let fence = subject.take_as("claimed", HOLDER, 30_000);
    assert!((250..400).contains(&crowd(&subject, 500, 1)));
    subject.take("other");
    let claim = operation("claimed", FIRST, Action::Restore { ttl_ms: 5_000, fence });
    assert!(matches!(subject.ask(claim), Reply::Held { .. }));
    subject.ask(operation("claimed", HOLDER, Action::Release));
    assert_eq!(subject.holder("claimed").unwrap().0, FIRST);
}

#[test]
fn on_a_cache_they_get_a_quarter_of_the_librarys_budget_and_leases_get_the_rest() {
    let [control, subject] = [(); 2].map(|()| VotingServer::cache());
    (0..500).for_each(|number| _ = control.take_as(&format!("name:{number}"), HOLDER, 30_000));
    subject.server.ask("CONFIG SET maxmemory 9200000").unwrap();
    let empty_bytes = lua_bytes(&subject);
    assert!((250..400).contains(&crowd(&subject, 500, 1)));
    let locks_bytes = 500 * 300;
    assert!(lua_bytes(&subject) - empty_bytes <= 500_000 + locks_bytes);
    let queues_bytes = lua_bytes(&subject) - lua_bytes(&control);
    assert!((300_000..=500_000).contains(&queues_bytes), "{queues_bytes}");
    subject.take("other");
}
