//! Fencing tokens: a holder that was paused past its deadline cannot overwrite its successor's data.
//!
//! No lock can stop a process that is paused between checking its lease and writing: when it resumes, it does
//! not know that its lease is over. The resource must reject the write itself, by remembering the largest
//! token it has seen. Each holder shows its token before it reads. Otherwise the paused holder could write while
//! its successor is still at work.
//!
//! `cargo run -p leasehold --example fenced_writes`

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, FencingToken, Renewal};

/// The protected resource, such as a row in a database. It stores the token with the value.
#[derive(Debug, Default)]
struct Account {
    balance: i64,
    /// `UPDATE ... SET balance = ?, fence = ? WHERE id = ? AND fence <= ?`
    fence: Option<FencingToken>,
}

impl Account {
    /// Rejects every smaller token from here on.
    fn register(&mut self, fence: FencingToken) -> Result<(), String> {
        match self.fence {
            Some(seen) if fence < seen => {
                Err(format!("token {fence} is smaller than {seen}: a later holder is at work"))
            }
            _ => {
                self.fence = Some(fence);
                Ok(())
            }
        }
    }

    fn read(&mut self, fence: FencingToken) -> Result<i64, String> {
        self.register(fence)?;
        Ok(self.balance)
    }

    fn write(&mut self, balance: i64, fence: FencingToken) -> Result<(), String> {
        self.register(fence)?;
        self.balance = balance;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let endpoints = MemoryEndpoints::new(3)?;
    let client = Client::builder().memory(&endpoints).connect().await?;
    let mut account = Account::default();

    // The first holder reads, decides, and is paused before it writes, for example by a garbage collection.
    // (An example cannot pause its own process, so this lease is simply not renewed.)
    let nap = Duration::from_millis(200);
    let stale = client.lease("account:7").ttl(nap).renewal(Renewal::Manual).acquire().await?;
    let stale_balance = account.read(stale.fencing_token())? + 100;

    // The lease expires, and the next holder begins.
    let successor = client.lease("account:7").acquire().await?;
    let balance = account.read(successor.fencing_token())? + 1;

    // The paused holder resumes before its successor writes, but its token is too small.
    match account.write(stale_balance, stale.fencing_token()) {
        Err(refused) => println!("the stale holder was refused: {refused}"),
        Ok(()) => return Err("a stale write was accepted".into()),
    }
    account.write(balance, successor.fencing_token())?;
    println!("the successor wrote {account:?}");
    assert_eq!(account.balance, 1);
    assert!(!stale.is_valid(), "asked, it would have known");
    Ok(())
}
