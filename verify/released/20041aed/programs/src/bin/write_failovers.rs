//! Leaves a set for failovers, with leases, on the servers that `LEASEHOLD_ENDPOINTS` names, and is killed in the middle of its work.
//! `leasehold-released write-failovers` runs it.

use std::error::Error;
use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, LeaseState};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The shorter the longest TTL, the shorter the quarantine after a restart.
    let builder = Client::builder()
        .endpoints(std::env::var("LEASEHOLD_ENDPOINTS")?.split(','))
        .max_ttl(3 * SECOND)
        .ttl(3 * SECOND)
        .application("shop");
    admin::declare_new(builder.clone().failovers(true)).await?;
    let locks = builder.clone().connect().await?;
    locks.wait_until_all_vote(10 * SECOND).await?;
    drop(locks.lease("nightly").min_interval(31 * 24 * 3_600 * SECOND).acquire().await?);
    locks.lease("free").acquire().await?.release().await?;
    // Two endpoints are stopped now, so that the renewals of this lease fail until they are back.
    let degraded = locks.lease("degraded").acquire().await?;
    println!("stop two");
    // Its grace locks stay, also if a renewal succeeds at the same time.
    while degraded.state() != LeaseState::Degraded && degraded.generation() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
        if !degraded.is_valid() {
            return Err("the endpoints came back too late".into());
        }
    }
    let held = locks.lease("held").acquire().await?;
    // A client does not queue on the servers for a lease that it holds.
    tokio::spawn(builder.clone().connect().await?.lease("held").wait(60 * SECOND).acquire());
    let revoked = locks.lease("revoked").acquire().await?;
    // A cluster would read the braces as a hash tag.
    let text = locks.lease("pay {ana@example.com} ü").acquire().await?;
    while [&held, &revoked, &text].iter().any(|lease| lease.votes() < 3) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    while admin::status(&builder, Some("held"), 1).await?.leases[0].waiters == 0 {}
    admin::revoke(&builder, "revoked", "maintenance").await?;
    println!("held {}\nrevoked {}\ntext {}", held.fencing_token(), revoked.fencing_token(), text.name());
    std::process::abort();
}
