//! Measures the token bucket: what one renewal costs it when all leases are due at the same moment.

use criterion::{BenchmarkId, Criterion, Throughput};
use leasehold_proto::Moment;
use leasehold_proto::limiter::{Demand, Limiter, Turn};

const DUE: Moment = Moment::from_nanos(4_000_000_000);
/// These are the times of a TTL of 10 s.
const TURN: Turn =
    Turn { latest: Moment::from_nanos(6_000_000_000), deadline: Moment::from_nanos(10_000_000_000) };
const DEMAND: Demand = Demand { period_ns: 5_000_000_000, latest: TURN.latest };

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let mut group = criterion.benchmark_group("token bucket");
    for leases in [100, 10_000, 100_000] {
        group.throughput(Throughput::Elements(leases));
        group.bench_function(BenchmarkId::from_parameter(leases), |bencher| {
            bencher.iter(|| renew_all(leases));
        });
    }
    group.finish();
    criterion.final_summary();
}

/// Returns when the last renewal starts, in virtual time.
fn renew_all(leases: u64) -> Moment {
    let (mut limiter, mut now) = (Limiter::new(DUE), DUE);
    for lease in 0..leases {
        limiter.handle_demand(now, None, Some(DEMAND));
        limiter.handle_due(lease, TURN);
    }
    while limiter.waiting() > 0 {
        if limiter.poll_ready(now, |_| true).is_some() {
            limiter.handle_demand(now, Some(DEMAND), Some(Demand { latest: now.plus_ms(6_000), ..DEMAND }));
        } else {
            now = limiter.poll_timeout().expect("a renewal that waits has a timeout");
        }
    }
    now
}
