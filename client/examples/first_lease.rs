//! The program of the README. It needs the servers of `docker-compose.yml`.
//!
//! `cargo run -p leasehold --example first_lease`

use leasehold::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init(); // some problems, such as a wrong list of servers, show only in the log
    let servers = ["redis://127.0.0.1:7001", "redis://127.0.0.1:7002", "redis://127.0.0.1:7003"];
    let locks = Client::builder().endpoints(servers).connect().await?;
    locks.wait_until_ready(std::time::Duration::from_secs(60)).await?; // the log says why, if this waits

    let lease = locks.lease("account:7").acquire().await?; // waits up to 10 s while another client holds it
    println!("fencing token {}", lease.fencing_token()); // store it in your database before you read
    lease.release().await?; // an error means that the lease was lost earlier; do not repeat committed work
    Ok(())
}
