//! Finds a small plan in which a situation occurs, and saves it in `plans.jsonl` in place of the earlier one.
//!
//! Usage: `cargo run --profile sim -p leasehold-sim --example save_plan SITUATION [FIRST_SEED]`

use std::error::Error;
use std::fs;

use leasehold_sim::saved_plan::SavedPlan;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/plans.jsonl");
/// About a quarter of an hour on one core.
const SEEDS_MAX: usize = 10_000;

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let situation = serde_json::from_value(arguments.next().ok_or("name a situation")?.into())?;
    let first: u64 = arguments.next().map_or(Ok(0), |seed| seed.parse())?;
    let found =
        SavedPlan::find(situation, (first..).take(SEEDS_MAX)).ok_or("no seed meets it; try later ones")?;
    print!("{}", found.plan);

    let mut saved = SavedPlan::parse_all(&fs::read_to_string(FILE)?)?;
    saved.retain(|other| other.situation != situation);
    saved.push(found);
    saved.sort_by_key(|saved| saved.situation);
    let lines = saved.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
    Ok(fs::write(FILE, lines.join("\n") + "\n")?)
}
