//! Adds requests in steps to a database, one in each state, and ends in the middle of a call: `leasehold-released write` runs it after
//! `write_data`.

use std::error::Error;
use std::time::Duration;

use leasehold_once::admin::{Admin, Decided};
use leasehold_once::{
    CallError, InSteps, Key, Leases, Once, OnceDb, Outcome, RunError, Settings, StepId, Steps, Tx, Work,
};
use sqlx::{Pool, Postgres, Sqlite};

type Finished = Result<(), Box<dyn Error>>;

#[tokio::main]
async fn main() -> Finished {
    let url = std::env::args().nth(1).ok_or("write_steps URL")?;
    if url.starts_with("postgres:") {
        database(Pool::<Postgres>::connect(&url).await?).await
    } else {
        database(Pool::<Sqlite>::connect(&url).await?).await
    }
}

/// A carrier that behaves as the request says.
struct Parcels;

macro_rules! parcels {
    ($($database:ty),+) => {$(
        impl Steps<$database> for Parcels {
            const NAME: &'static str = "parcels";
            const ID_MEMORY: Duration = Duration::from_secs(23 * 3_600);
            type Request = String;
            type Effect = String;
            type Answer = String;

            async fn act(&self, id: &StepId, parcel: &String) -> Result<String, CallError> {
                println!("{parcel} {id}");
                match parcel.as_str() {
                    "accepted" => Err(CallError::Pending),
                    "busy" => Err(CallError::not_done("the carrier is busy")),
                    "silent" => Err("no answer".into()),
                    "sending" => std::process::abort(),
                    "declined" | "undoing" => Err(CallError::refused("no such street")),
                    parcel => Ok(format!("{parcel} is sent")),
                }
            }

            async fn settle(&self, _: &mut Tx<'_, $database>, parcel: &String, effect: &String) -> Outcome<String> {
                if parcel == "reversed" { Err("sold out".into()) } else { Ok(effect.clone()) }
            }

            async fn undo(&self, _: &mut Tx<'_, $database>, parcel: &String, _: &str) -> Outcome<()> {
                if parcel == "undoing" { Err("no room for the row".into()) } else { Ok(()) }
            }
        }
    )+};
}
parcels!(Sqlite, Postgres);

async fn database<D: OnceDb>(pool: Pool<D>) -> Finished
where
    InSteps<Parcels>: Work<D, Request = String, Effect = String, Answer = String>,
{
    let mut settings = Settings::default();
    // Answers are kept for as long as anybody opens this, and nobody else looks at the requests.
    settings.keep = Duration::from_secs(100 * 365 * 24 * 3_600);
    settings.reconcile_every = Duration::from_secs(3_600);
    let parcels = Once::with_settings(pool.clone(), Leases::database(), InSteps(Parcels), settings);
    for (parcel, expected) in [
        ("sent", "Ok"),
        ("declined", "Refused"),
        ("accepted", "Pending"),
        ("busy", "NotDone"),
        ("silent", "Unresolved"),
        ("undoing", "Unresolved"),
        ("reversed", "Unresolved"),
    ] {
        let outcome = match parcels.run(Key::new(parcel), parcel.to_owned()).await {
            Ok(_) => "Ok",
            Err(RunError::Refused { .. }) => "Refused",
            Err(RunError::Pending { .. }) => "Pending",
            Err(RunError::NotDone { .. }) => "NotDone",
            Err(RunError::Unresolved { .. }) => "Unresolved",
            Err(error) => return Err(error.into()),
        };
        assert_eq!(outcome, expected, "{parcel}");
    }
    // Effects that are reported too late.
    for parcel in ["sent", "declined"] {
        drop(parcels.settle(&Key::new(parcel), "sent again".to_owned()).await);
    }
    let reversed =
        Admin::new(pool.clone()).refuse_reversed("parcels", &Key::new("reversed"), "sold out").await?;
    assert_eq!(reversed, Decided::Recorded);
    let mut tx = pool.begin().await?;
    Tx::<D>::new(&mut tx)
        .request::<InSteps<Parcels>>(&Key::new("following"), &"following".to_owned())
        .await?;
    tx.commit().await?;

    parcels.run(Key::new("sending"), "sending".to_owned()).await?;
    Err("nobody ended this process".into())
}
