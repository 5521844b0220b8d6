//! `payments ways`: the same orders and faults for each protection.

use crate::Error;
use crate::load::{self, RunArgs};
use crate::processes::name_of;
use crate::service::Way;

pub(crate) async fn run(mut args: RunArgs) -> Result<bool, Error> {
    let mut are_kept = true;
    println!("| protection | orders | faults | paid twice |\n|---|---|---|---|");
    for way in [Way::Unlocked, Way::Naive, Way::Lease, Way::Fenced, Way::OnceDatabase, Way::Once] {
        args.way = way;
        let outcome = load::play(&args).await?;
        let paid_twice = outcome.totals.paid_twice();
        println!(
            "| {} | {} | {} | {paid_twice} |",
            name_of(way),
            outcome.totals.orders,
            outcome.faults.total()
        );
        // The protections that the guide recommends must prevent all double payments.
        are_kept &= !matches!(way, Way::Fenced | Way::OnceDatabase | Way::Once) || paid_twice == 0;
    }
    Ok(are_kept)
}
