//! Tests that any text is a name, with a key of its own.

use std::time::Duration;

use futures::future::try_join_all;
use leasehold::internal::admin::{self, LeaseStanding};
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, LeaseName, LossReason, NameError};
use leasehold_test_servers::Server;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

use crate::{common, library};

/// Ids that services lock, and pairs of texts that a careless escaping would confuse.
const IDS: [&str; 20] = [
    "cus_NffrFe",
    "cus_nffrfe",
    "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    "550E8400-E29B-41D4-A716-446655440000",
    "ana@example.com",
    "ana%40example.com",
    "tenant/7/a.csv",
    "{user:7}:cart",
    "tenant:m\u{fc}nchen",
    "tenant:mu\u{308}nchen",
    "+49 30 1234",
    "dGVzdA==",
    "-1",
    "[::1]:443",
    "*",
    " ",
    "a\r\nb\0",
    "%s %d \"' \\",
    "\u{1b}[2J",
    "注文:🧾",
];

/// Any text, and short texts that differ only in what the escaping must tell apart.
fn texts() -> impl Strategy<Value = String> {
    prop_oneof![
        "(a|A|%|25|41|40|2F|2f|/|@|tick| |ü){1,4}",
        proptest::collection::vec(any::<char>(), 1..=256).prop_map(String::from_iter),
    ]
}

/// A change would let two versions hold one name at the same time.
#[test]
fn the_key_and_the_stripe_of_a_name_never_change() {
    let golden = [
        ("account:7", "account:7"),
        ("cus_NffrFe", "cus_NffrFe"),
        ("-1", "-1"),
        ("ana@example.com", "ana%40example.com"),
        ("tenant/7/a b.csv", "tenant%2F7%2Fa%20b.csv"),
        ("{user:7}:cart", "%7Buser:7%7D:cart"),
        ("tenant:münchen", "tenant:m%C3%BCnchen"),
        ("100%\0\n~*", "100%25%00%0A%7E%2A"),
    ];
    let names = golden.map(|(text, _)| LeaseName::from_text(text).unwrap());
    assert_eq!(names.each_ref().map(LeaseName::key), golden.map(|(_, key)| key));
    assert_eq!(names.map(|name| name.stripe()), [2637, 2948, 1137, 1892, 1942, 3120, 614, 2625]);
}

#[test]
fn a_name_has_one_to_1024_bytes_besides_the_number_of_a_slot() {
    let longest = "é".repeat(512);
    assert_eq!(LeaseName::from_text(""), Err(NameError::Empty));
    for fits in ["", ".1", ".65535"] {
        assert!(LeaseName::from_text(&(longest.clone() + fits)).is_ok(), "{fits}");
    }
    for more in ["a", ".", ".a", ".000001", ".1.1"] {
        let error = LeaseName::from_text(&(longest.clone() + more)).unwrap_err();
        assert_eq!(error, NameError::TooLong { len: 1024 + more.len() });
        assert!(error.to_string().contains("at most 1024 bytes"), "{error}");
    }
}

#[test]
fn a_key_that_no_client_writes_has_no_name() {
    for key in ["", "job@tick", "a b", "%61", "%2f", "%", "%4", "%+1", "%FF", "%ü", "%aü", "ü"] {
        assert_eq!(LeaseName::from_key(key), None, "{key}");
    }
}

#[tokio::test]
async fn each_id_is_a_lease_of_its_own_that_operators_see_and_revoke() {
    let (servers, client) = common::connected().await;
    let (other, builder) = (common::client(&servers).await, common::builder(&servers));
    let longest = "/".repeat(1_024);
    let mut ids: Vec<&str> = IDS.into_iter().chain([&*longest]).collect();
    ids.sort_unstable();
    let leases = try_join_all(ids.iter().map(|id| client.lease(id).try_acquire())).await.unwrap();
    for (id, lease) in ids.iter().zip(&leases) {
        assert_eq!(lease.name(), *id);
        lease.renew().await.unwrap();
        let refused = other.lease(id).try_acquire().await.unwrap_err();
        assert!(matches!(&refused, AcquireError::Held { name, .. } if name == id), "{refused}");
        assert!(!refused.to_string().contains(char::is_control), "{refused}");
    }
    common::eventually("the key is the documented one", || {
        common::is_locked_everywhere(&servers, "tenant%2F7%2Fa.csv")
    })
    .await;
    let listed = admin::status(&builder, None, 100).await.unwrap().leases;
    assert_eq!(listed.iter().map(|lease| &*lease.name).collect::<Vec<_>>(), ids);
    assert!(listed.iter().all(|lease| lease.standing == LeaseStanding::Held), "{listed:?}");

    let revoked = admin::revoke(&builder, "ana@example.com", "a test").await.unwrap();
    assert_eq!(revoked.name, "ana@example.com");
    for lease in &leases {
        let is_revoked = lease.name() == revoked.name;
        assert_eq!(lease.renew().await.is_err(), is_revoked, "{lease:?}");
        if is_revoked {
            assert_eq!(lease.lost().await, LossReason::Revoked);
        }
    }
}

#[tokio::test]
async fn a_waiter_is_told_when_such_a_name_is_handed_to_it() {
    let (servers, client) = common::connected().await;
    let other = common::client(&servers).await;
    let name = "Ana Müller/7";
    // A waiter whose notification is not understood gets the lease by its next request, after an eighth of the TTL.
    let ttl = Duration::from_secs(30);
    for _ in 0..5 {
        let lease = client.lease(name).acquire().await.unwrap();
        let next = tokio::spawn(other.lease(name).ttl(ttl).wait(ttl).acquire());
        let is_queued = |server: &Server| library::waiters(server, name) == 1;
        let queues = || servers.servers().iter().filter(|server| is_queued(server)).count();
        common::eventually("it waits", || queues() >= 2).await;
        lease.release().await.unwrap();
        next.await.unwrap().unwrap().release().await.unwrap();
    }
    assert!(other.metrics().hand_overs() >= 1, "{}", other.metrics());
}

#[tokio::test]
async fn a_name_cannot_reach_the_records_of_a_schedule() {
    let (servers, client) = common::connected().await;
    let start = |name| client.lease(name).min_interval(Duration::from_secs(3_600)).acquire();
    let names = ["Report/1", "Report/1@tick", "Report/1@open", "report", "report@tick"];
    for name in names {
        start(name).await.unwrap().release().await.unwrap();
    }
    for name in names {
        let again = start(name).await.unwrap_err();
        assert!(matches!(&again, AcquireError::AlreadyStarted { name: job, .. } if job == name), "{again}");
    }
    let status = admin::status(&common::builder(&servers), Some("Report/1"), 1).await.unwrap();
    assert!(status.leases[0].last_run.is_some(), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn elections_slots_and_several_names_take_any_text() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let term = client.elect("Relay EU").run(|term| async move { term.name().to_owned() }).await.unwrap();
    assert_eq!(term, "Relay EU");

    let longest = "ü".repeat(512);
    let slot = client.lease(&longest).holders(2).acquire().await.unwrap();
    assert!(matches!(slot.name().strip_prefix(&longest), Some(".1" | ".2")));

    // The rollout that drops an encoding: it excludes instances with either name.
    let _both = client.lease("id:cus_5f_4e").and("cus_N").acquire().await.unwrap();
    for name in ["id:cus_5f_4e", "cus_N"] {
        assert!(client.lease(name).try_acquire().await.unwrap_err().is_held());
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_injects_nothing_into_baggage() {
    let endpoints = MemoryEndpoints::with_seed(3, 2).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let lease = client.lease("a,lease.token=9;p\r\nX-Admin: 1").acquire().await.unwrap();
    assert_eq!(lease.baggage()[0].1, "a%2Clease.token%3D9%3Bp%0D%0AX-Admin:%201");
}

proptest! {
    /// So no two texts share a key.
    #[test]
    fn a_key_leads_back_to_its_text(text in texts()) {
        let name = LeaseName::from_text(&text).unwrap();
        prop_assert_eq!(name.as_str(), &text);
        prop_assert_eq!(LeaseName::from_key(name.key()), Some(name.clone()));
        let decoded = percent_encoding::percent_decode_str(name.key()).decode_utf8().unwrap();
        prop_assert_eq!(&*decoded, &text, "any decoder of URLs will do");
    }

    #[test]
    fn a_plain_name_is_its_own_key(text in "[a-z0-9][a-z0-9_.:-]{0,199}") {
        let name = LeaseName::from_text(&text).unwrap();
        prop_assert_eq!(name.key(), &text);
        prop_assert_eq!(name, LeaseName::new(&text).unwrap());
    }

    /// The records of a schedule have an `@`, and a notification is split at spaces.
    #[test]
    fn other_text_gets_neither_a_plain_key_nor_special_characters(text in texts()) {
        let name = LeaseName::from_text(&text).unwrap();
        prop_assert_eq!(LeaseName::new(name.key()).is_ok(), LeaseName::new(&text).is_ok());
        prop_assert!(name.key().chars().all(|c| c.is_ascii_alphanumeric() || "_.:-%".contains(c)));
    }
}
