//! Measures the cycle of acquiring and releasing free locks on three real servers. Callers that ask together share batches.
//!
//! ```console
//! $ cargo bench -p leasehold-bench --bench servers -- --save-baseline main
//! ```

use criterion::{BenchmarkId, Criterion, Throughput};
use futures::future::try_join_all;
use leasehold_bench::contender::{Contender, Failure, Quorum, Rslock};
use leasehold_bench::fixture::Fixture;
use tokio::runtime::{Builder, Runtime};

fn main() -> Result<(), Failure> {
    let mut criterion = Criterion::default().configure_from_args();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let fixture = runtime.block_on(Fixture::open())?;
    cycle(&mut criterion, &runtime, "leasehold", &runtime.block_on(Quorum::connect(&fixture.urls()))?);
    cycle(&mut criterion, &runtime, "rslock", &Rslock::new(&fixture.urls())?);
    criterion.final_summary();
    Ok(())
}

fn cycle(criterion: &mut Criterion, runtime: &Runtime, title: &str, lock: &impl Contender) {
    let mut group = criterion.benchmark_group("cycle");
    let once = async |name: &String| lock.release(lock.acquire(name).await?).await;
    for callers in [1, 16, 128] {
        let names: Vec<String> = (0..callers).map(|number| format!("{title}:{number}")).collect();
        group.throughput(Throughput::Elements(callers));
        group.bench_function(BenchmarkId::new(title, callers), |bencher| {
            bencher.iter(|| {
                runtime.block_on(try_join_all(names.iter().map(&once))).expect("free locks are granted")
            });
        });
    }
    group.finish();
}
