//! A service whose metrics and events other programs read.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, LeaseHandle, Metrics, Renewal};
use leasehold_once::{
    CallError, HttpRelay, InSteps, Key, Leases, Once, Outbox, Outcome, StepId, Steps, Tx, create_tables,
};
use released_20041aed::{assert_fields, assert_samples};
use sqlx::sqlite::SqlitePoolOptions;
use sqlx::{Sqlite, SqlitePool};

type Finished = Result<(), Box<dyn std::error::Error>>;

struct Charges;

impl Steps<Sqlite> for Charges {
    const NAME: &'static str = "charges";
    const ID_MEMORY: Duration = Duration::from_secs(54 * 60);
    type Request = u64;
    type Effect = String;
    type Answer = String;

    async fn act(&self, id: &StepId, _: &u64) -> Result<String, CallError> {
        Ok(id.within(Duration::from_secs(3_600))?.to_owned())
    }

    async fn settle(&self, tx: &mut Tx<'_, Sqlite>, _: &u64, id: &String) -> Outcome<String> {
        tx.event("charges", "A7", id).await?;
        Ok(id.clone())
    }
}

#[tokio::main]
async fn main() -> Finished {
    let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
    let lease = locks.lease("counted").renewal(Renewal::Manual).acquire().await?;
    lease.renew().await?;
    assert_samples(&locks.metrics().to_string(), "leasehold.metrics");
    let together = Metrics::together([("ours", locks.metrics()), ("again", locks.metrics())]);
    assert_samples(&together, "leasehold-together.metrics");
    lead(&locks).await?;
    start_job(&locks).await?;

    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    create_tables(&pool).await?;
    let charges = Once::new(pool.clone(), locks, InSteps(Charges));
    assert_eq!(charges.run(Key::new("A7"), 7).await?, StepId::of("charges", &Key::new("A7")).as_str());
    assert_samples(&charges.status().await?.to_string(), "leasehold_once.metrics");
    cloud_event(pool).await
}

/// Keeps a leader running until its first step.
async fn lead(locks: &Client) -> Finished {
    let (sender, mut tokens) = tokio::sync::mpsc::unbounded_channel();
    let step = move |lease: LeaseHandle| std::future::ready(sender.send(lease.fencing_token()));
    let leader = locks.elect("relay").lead(step, Duration::from_secs(1), Some(Duration::from_secs(20)))?;
    tokens.recv().await.ok_or("the leader made no step")?;
    assert!(leader.is_leading());
    leader.stop().await;
    Ok(())
}

/// Reads the reasons of a refusal from its fields.
async fn start_job(locks: &Client) -> Finished {
    let job = || locks.lease("report").min_interval(Duration::from_secs(3_600));
    job().acquire().await?.release().await?;
    let Err(AcquireError::AlreadyStarted { name, left, .. }) = job().acquire().await else {
        return Err("the job was not refused".into());
    };
    assert!(name == "report" && !left.is_zero());
    Ok(())
}

/// Delivers the event of the first charge over HTTP.
async fn cloud_event(pool: SqlitePool) -> Finished {
    let (sender, received) = tokio::sync::oneshot::channel();
    let sender = Arc::new(Mutex::new(Some(sender)));
    let receive = move |body: String| async move {
        if let Some(sender) = sender.lock().unwrap().take() {
            sender.send(body).unwrap();
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(receive)).into_future());
    let relay = HttpRelay::new(url.parse()?, "shop");
    let outbox = tokio::spawn(Outbox::new("shop", pool, Leases::database(), relay).run());
    let event = tokio::time::timeout(Duration::from_secs(60), received).await??;
    outbox.abort();
    assert_fields(&[serde_json::from_str(&event)?], "cloud-event.json");
    Ok(())
}
