//! Prints a digest of the trace of each seed and each saved plan. A change that keeps the client's behaviour keeps them all.
//!
//! Usage: `cargo run --profile sim -p leasehold-sim --example trace_digests [SEEDS]`

use std::error::Error;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use leasehold_sim::plan::Plan;
use leasehold_sim::saved_plan::SavedPlan;
use leasehold_sim::world::{Options, simulate};

fn main() -> Result<(), Box<dyn Error>> {
    let seeds = std::env::args().nth(1).map_or(Ok(150), |seeds| seeds.parse())?;
    let saved = SavedPlan::parse_all(include_str!("../plans.jsonl"))?;
    let saved = saved.into_iter().map(|saved| (format!("{:?}", saved.situation), saved.plan));
    for (name, plan) in saved.chain((0..seeds).map(|seed| (format!("seed {seed}"), Plan::draw(seed)))) {
        let outcome = simulate(&plan, Options { trace: true, mutation: None });
        let mut digest = DefaultHasher::new();
        (outcome.trace, format!("{:?}", outcome.counts)).hash(&mut digest);
        println!("{:016x} {name}", digest.finish());
    }
    Ok(())
}
