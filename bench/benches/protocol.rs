//! Measures the client's pure core: deciding, encoding and decoding, without a socket, a clock or a task.

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, Throughput};
use leasehold_proto::wire::{Arguments, BATCH_LEN_MAX, Field, decode_batch};
use leasehold_proto::{
    Action, Attempt, AttemptParams, FencingToken, LeaseName, Moment, Operation, OwnerId, Quorum, Reply, Space,
};

const PROPOSAL: u64 = 1_795_000_000_000_001;
const T0: Moment = Moment::from_nanos(1_000_000_000);

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    attempt(&mut criterion);
    wire(&mut criterion);
    criterion.final_summary();
}

/// An attempt that three endpoints grant.
fn attempt(criterion: &mut Criterion) {
    let quorum = Quorum::new(3).expect("three endpoints vote");
    let granted = Reply::Granted { fence: FencingToken::new(PROPOSAL) };
    criterion.bench_function("attempt", |bencher| {
        bencher.iter(|| {
            let mut attempt = Attempt::new(AttemptParams {
                quorum,
                first: quorum.all(),
                patience_ns: 0,
                patience_ns_max: 500_000_000,
                late_ns: 0,
                ttl_ms: 5_000,
                proposal: black_box(PROPOSAL),
                t0: T0,
                reply_timeout_ms: 1_000,
            });
            let acquire = attempt.poll_request().expect("all are asked");
            for endpoint in acquire.endpoints.iter() {
                attempt.handle_reply(T0.plus_ns(100_000), endpoint, acquire.round, granted.clone());
            }
            assert!(matches!(attempt.outcome(), Some(Ok(_))));
        });
    });
}

/// The encoding of requests, and the decoding of their replies.
fn wire(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("wire");
    let space = Space { namespace: "lh".to_owned(), database: 0 };
    for count in [1, 16, BATCH_LEN_MAX] {
        group.throughput(Throughput::Elements(count as u64));
        let operation = |index: usize| Operation {
            name: LeaseName::new(&format!("reconciliation:txn:{index:06}")).expect("it is a name"),
            owner: OwnerId::new(index as u128),
            action: Action::Acquire { ttl_ms: 5_000, proposal: PROPOSAL },
        };
        let operations: Vec<Operation> = (0..count).map(operation).collect();
        group.bench_with_input(BenchmarkId::new("encode", count), &operations, |bencher, operations| {
            bencher.iter(|| Arguments::encode_shortest(&space, "5e7:1d", black_box(operations)));
        });
        // The server's clock, and then a code and a token for each operation.
        let granted = [Field::Int(1), Field::Int(PROPOSAL.cast_signed())];
        let reply: Vec<Field<'_>> = [granted[1]].into_iter().chain(granted.repeat(count)).collect();
        assert!(decode_batch(reply.iter().copied(), count).is_ok());
        group.bench_with_input(BenchmarkId::new("decode", count), &reply, |bencher, reply| {
            bencher.iter(|| decode_batch(black_box(reply).iter().copied(), count));
        });
    }
    group.finish();
}
