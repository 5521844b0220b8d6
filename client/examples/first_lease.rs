//! The program of the README. It needs a set, whose servers are in `LEASEHOLD_ENDPOINTS`.
//!
//! `cargo run -p leasehold --example first_lease`

use leasehold::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init(); // some problems, such as a wrong list of servers, show only in the log
    let locks = Client::from_env().await?; // LEASEHOLD_ENDPOINTS names the servers
    locks.wait_until_ready(std::time::Duration::from_secs(60)).await?; // the log says why, if this waits

    let lease = locks.lease("account:7").acquire().await?; // waits up to 10 s while another client holds it
    println!("fencing token {}", lease.fencing_token()); // store it in your database before you read
    lease.release().await?; // an error means that the lease was lost earlier; do not repeat committed work
    Ok(())
}
