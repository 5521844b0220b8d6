//! Tests the bounds on the memory of wait queues.

use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, ClientId, JoinRequest, LeaseName, OwnerId, Reply};
use leasehold_test_servers::ServerOptions;

use crate::cache_limits::lua_bytes;
use crate::library;
use crate::member::VotingServer;
use crate::waiting::{HOLDER, operation};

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

    subject.server.step_clock(1_000).unwrap();
    library::call(&subject.server, "lh_join", &["another@0", "look"]).unwrap();
    assert!(lua_bytes(&subject) < empty_bytes + full_bytes / 50);
}

#[test]
fn on_a_cache_they_get_a_quarter_of_the_librarys_budget_and_leases_get_the_rest() {
    let subject = VotingServer::cache();
    subject.server.ask("CONFIG SET maxmemory 9200000").unwrap();
    let empty_bytes = lua_bytes(&subject);
    assert!((250..400).contains(&crowd(&subject, 500, 1)));
    let copies_bytes = 500 * 300;
    assert!(lua_bytes(&subject) - empty_bytes <= 500_000 + copies_bytes);
    subject.take("other");
}
