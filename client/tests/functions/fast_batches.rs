//! Tests that the fast path answers exactly as the general one does, and leaves the same locks. Seeded batches repeat a few
//! names and owners. They run in two namespaces of one server, whose clock stands still between its steps.

use std::collections::HashSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::mem::discriminant;
use std::net::TcpStream;

use leasehold_proto::wire::{Arguments, BatchReply, decode_batch, decode_number};
use leasehold_proto::{Action, ClientId, FencingToken, LeaseName, Operation, OwnerId, Reply, Space};
use leasehold_test_servers::{self as servers, Server, ServerOptions};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::library;
use crate::member::eventually;

const BATCHES: u32 = 600;
/// These follow, and two thirds of them are mostly renewals.
const RENEWING_BATCHES: u32 = 1_200;
/// Two of them share a counter.
const NAMES: [&str; 5] = ["job", "n2383", "a", "b", "c"];

/// The only member of a set.
struct Side<'a> {
    server: &'a Server,
    space: Space,
    voter: String,
    _listener: TcpStream,
}

impl<'a> Side<'a> {
    fn new(server: &'a Server, namespace: &str) -> Self {
        let space = Space { namespace: namespace.to_owned(), database: 0 };
        let join = |words: &[&str], field: usize| {
            let reply = library::call(server, "lh_join", &[&[&*space.to_string()], words].concat());
            let Ok(servers::Reply::Array(fields)) = reply else { panic!("{reply:?}") };
            fields[field].to_string()
        };
        let id = join(&["new"], 3);
        join(&["accept", &id, &id, "2000", &format!("failovers;{id}@here"), "-"], 0);
        let voter = join(&["start", &id, "0"], 2);
        let mut listener = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        write!(listener, "SUBSCRIBE {}\r\n", space.wake_channel(ClientId::new(0))).unwrap();
        assert_eq!(BufReader::new(&listener).lines().take(6).count(), 6);
        Self { server, space, voter, _listener: listener }
    }

    /// The replies, and whether they came as one number.
    fn run(&self, function: &str, arguments: &Arguments, batch: &[Operation]) -> (Vec<Reply>, bool) {
        let reply = library::call(self.server, function, &library::with(&[], arguments)).unwrap();
        let decoded = match reply.integer() {
            Some(number) => decode_number(number, batch),
            None => decode_batch(library::fields(&reply).into_iter(), batch.len()),
        };
        let Ok(BatchReply::Done { replies, .. }) = decoded else { panic!("{reply}") };
        (replies, reply.integer().is_some())
    }

    fn revoke(&self, owner: OwnerId) {
        self.server
            .ask(&format!("FCALL lh_write 0 {} {} test 50", self.space, self.space.revoked_key(owner)))
            .unwrap();
    }

    fn state(&self) -> [String; 2] {
        [
            format!("GET {}", self.space.mark_key()),
            format!("FCALL lh_show 0 {} {}", self.space, NAMES.join(" ")),
        ]
        .map(|command| self.server.ask(&command).unwrap())
    }
}

/// The token that each name's lock probably has.
type Held = [Option<u64>; NAMES.len()];

fn owner(client: u64) -> OwnerId {
    OwnerId::of(ClientId::new(client), 1)
}

/// Mostly what a busy client sends: each operation is likely to undo the last one on its name. Or it is likely to renew it.
fn draw(random: &mut SmallRng, held: &mut Held, proposal: u64, renews: bool) -> Operation {
    let mut index = random.random_range(0..NAMES.len());
    if renews && random.random_ratio(9, 10) {
        index = (index..NAMES.len()).chain(0..index).find(|&index| held[index].is_some()).unwrap_or(index);
    }
    let (ttl_ms, fence) = (
        if random.random_ratio(1, 50) { 2_001 } else { random.random_range(999..=1_000) },
        FencingToken::new(held[index].filter(|_| random.random_ratio(19, 20)).unwrap_or(proposal)),
    );
    let action = match random.random_range(0..100) {
        0 => Action::Grace { ttl_ms },
        1 => Action::Restore { ttl_ms, fence },
        2 => Action::Extend { ttl_ms, fence },
        3..95 if renews => Action::Extend { ttl_ms: ttl_ms.max(1_000), fence },
        3 => Action::Acquire { ttl_ms, proposal: 0 },
        4 => Action::Acquire { ttl_ms, proposal: proposal - 900_000 },
        5..8 => Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal - 7 },
        8..14 => Action::Release,
        _ if held[index].is_some() => Action::Release,
        14..50 => Action::Acquire { ttl_ms, proposal },
        _ => Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal },
    };
    match action {
        Action::Release => held[index] = None,
        Action::Extend { .. } => {}
        _ => held[index] = held[index].or(Some(proposal)),
    }
    let owner = owner(random.random_ratio(1, 12).into());
    Operation { name: LeaseName::new(NAMES[index]).unwrap(), owner, action }
}

/// Beside many other locks, those of the batches are in different shards.
fn compare_on(options: ServerOptions, others: u64) {
    let server = Server::start(ServerOptions { own_clock: true, ..options }).unwrap();
    if server.ask("CLUSTER ADDSLOTSRANGE 0 16383").is_ok() {
        eventually("the cluster is up", || server.says("CLUSTER INFO", "cluster_state:ok"));
    }
    server.set_clock_rate(-1_000_000).unwrap();
    library::load(&server);
    let sides @ [fast, general] = &["{fast}", "{general}"].map(|namespace| Side::new(&server, namespace));
    let servers::Reply::Array(time) = server.command(&["TIME"]).unwrap() else { panic!("no time") };
    let mut now_us = time[0].to_string().parse::<u64>().unwrap() * 1_000_000 + 500_000;
    let (mut random, mut held, mut short_replies) = (SmallRng::seed_from_u64(1), Held::default(), [0; 2]);
    let mut renewal_replies = HashSet::new();
    for number in 0..BATCHES + RENEWING_BATCHES {
        if others > 0 && number % 20 == 0 {
            let other = |number| Operation {
                name: LeaseName::new(&format!("other{number}")).unwrap(),
                owner: owner(2),
                action: Action::Restore { ttl_ms: 2_000, fence: FencingToken::new(1) },
            };
            let batch = Vec::from_iter((0..others).map(other));
            for side in sides {
                side.run("lh_run", &Arguments::encode(&side.space, &side.voter, &batch), &batch);
            }
        }
        let renews = number >= BATCHES && number % 3 != 0;
        let len = if random.random_ratio(1, 10) { 40 } else { random.random_range(1..6) };
        let batch: Vec<_> =
            (0..len).map(|number| draw(&mut random, &mut held, now_us + number, renews)).collect();
        let (function, arguments) = Arguments::encode_shortest(&fast.space, &fast.voter, &batch);
        let (replies, is_short) = fast.run(function.name(), &arguments, &batch);
        let arguments = Arguments::encode(&general.space, &general.voter, &batch);
        assert_eq!(replies, general.run("lh_run", &arguments, &batch).0, "{batch:#?}");
        assert_eq!(fast.state(), general.state(), "{batch:#?}");
        short_replies[usize::from(number >= BATCHES)] +=
            u32::from(is_short && len > 1 && renews == (number >= BATCHES));
        let renewals =
            batch.iter().zip(&replies).filter(|(asked, _)| matches!(asked.action, Action::Extend { .. }));
        renewal_replies.extend(renewals.map(|(_, reply)| discriminant(reply)));
        if renews && random.random_ratio(1, 20) {
            let owner = owner(random.random_range(0..2));
            sides.iter().for_each(|side| side.revoke(owner));
        }
        if random.random_ratio(1, 100) {
            for Side { space, voter, .. } in sides {
                server.ask(&format!("FCALL lh_join 0 {space} distrust {}", &voter[..16])).unwrap();
            }
        }
        let pause_ms = if random.random_ratio(1, 6) { 17_000 } else { 7 };
        held = held.map(|token| token.filter(|_| pause_ms < 1_000));
        server.step_clock(pause_ms).unwrap();
        now_us += pause_ms.unsigned_abs() * 1_000;
    }
    let [short_replies, short_renewals] = short_replies;
    assert!((BATCHES / 10..BATCHES / 2).contains(&short_replies), "{short_replies} batches were all fast");
    assert!(short_renewals > RENEWING_BATCHES / 30, "{short_renewals} batches of renewals were all fast");
    let expected = [
        Reply::Missing,
        Reply::Held { left_ms: 0 },
        Reply::Revoked("".into()),
        Reply::TtlTooLong { max_ms: 0 },
        Reply::Quarantined { left_ms: 0 },
    ];
    for reply in &expected {
        assert!(renewal_replies.contains(&discriminant(reply)), "no renewal got {reply:?}");
    }
}

#[test]
fn on_a_plain_server() {
    compare_on(ServerOptions::default(), 0);
}

#[test]
fn on_a_cache_with_many_locks() {
    compare_on(ServerOptions::default().cache(), 1_600);
}

#[test]
fn on_a_cluster() {
    compare_on(ServerOptions::default().setting("cluster-enabled", "yes"), 0);
}
