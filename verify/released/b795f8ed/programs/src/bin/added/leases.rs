//! What was new in `leasehold`, on endpoints in memory.

use std::num::{ParseIntError, TryFromIntError};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use leasehold::admin::Holder;
use leasehold::memory::MemoryEndpoints;
use leasehold::{
    AcquireError, AcquisitionOutcome, AcquisitionReport, Client, EndpointState, FencingToken, HolderError,
    LeaseHandle, LeaseHolder, LeaseName, Metrics, NameError, Observer,
};
use released_b795f8ed::assert_samples;

use super::Finished;

const SECOND: Duration = Duration::from_secs(1);

struct Acquisitions(mpsc::Sender<(String, AcquisitionOutcome, Duration)>);

impl Observer for Acquisitions {
    fn on_acquisition(&self, report: &AcquisitionReport) {
        let _ = self.0.send((report.name.clone(), report.outcome, report.latency));
    }
}

pub(crate) async fn check() -> Finished {
    let endpoints = MemoryEndpoints::new(3)?;
    let builder = Client::builder().memory(&endpoints).application("shop");
    let ours = builder.clone().connect().await?;
    ours.wait_until_all_vote(10 * SECOND).await?;
    tokens()?;
    metrics(&ours).await?;
    names(&ours, &endpoints).await?;
    handles(&ours).await?;
    holders(&ours).await?;

    let (sender, reports) = mpsc::channel();
    let theirs = builder.observer(Arc::new(Acquisitions(sender))).connect().await?;
    let _held = theirs.lease("job").and("disk").acquire().await?;
    let refused = theirs.lease("job").try_acquire().await.unwrap_err();
    assert_eq!(AcquisitionOutcome::from(&refused), AcquisitionOutcome::Held);
    for expected in [AcquisitionOutcome::Granted, AcquisitionOutcome::Held] {
        let (name, outcome, _) = reports.recv_timeout(20 * SECOND)?;
        assert_eq!((&*name, outcome), ("job", expected));
    }
    outcomes();

    endpoints.servers()[0].evict("lh:lock:job");
    while !matches!(ours.endpoints()[0].state, EndpointState::Quarantined { .. }) {
        drop(ours.lease("probe").try_acquire().await);
    }
    endpoints.servers()[1].disconnect();
    endpoints.servers()[2].disconnect();
    let unknown = ours.holder("job").await.unwrap_err();
    assert!(
        matches!(&unknown, HolderError::NoQuorum { name, endpoints: _, .. } if name == "job"),
        "{unknown}"
    );
    Ok(())
}

fn tokens() -> Finished {
    let token = FencingToken::from(7_u64);
    assert_eq!((u64::from(token), i64::try_from(token)?), (7, 7));
    assert_eq!(("7".parse::<FencingToken>()?, FencingToken::try_from(7_i64)?), (token, token));
    let _: ParseIntError = "seven".parse::<FencingToken>().unwrap_err();
    let _: TryFromIntError = FencingToken::try_from(-1_i64).unwrap_err();
    let _: TryFromIntError = i64::try_from(FencingToken::from(u64::MAX)).unwrap_err();
    assert_eq!((serde_json::to_string(&token)?, serde_json::from_str("7")?), ("7".to_owned(), token));
    Ok(())
}

async fn metrics(client: &Client) -> Finished {
    let lease = client.lease("counted").acquire().await?;
    lease.renew().await?;
    let is_counted =
        |now: &Metrics| (now.leases_held(), now.leases_granted(), now.renewals_confirmed()) == (1, 1, 1);
    while !is_counted(&client.metrics()) {
        tokio::task::yield_now().await;
    }
    let now = client.metrics();
    assert_eq!((now.endpoints_needed(), now.endpoints_voting(), now.endpoints_sharing_a_server()), (2, 3, 0));
    let leases =
        [now.leases_degraded(), now.leases_short(), now.leases_lost(), now.waiters(), now.hand_overs()];
    let renewals =
        [now.renewals_by_grace(), now.renewals_failed(), now.renewals_due(), now.renewals_delayed()];
    assert_eq!((leases, renewals), ([0_u64; 5], [0_u64; 4]));
    assert_eq!((now.renewal_delay(), now.unconfirmed_releases()), (Duration::ZERO, 0_u64));
    assert_samples(&now.to_string(), "leasehold.metrics");
    let together: String = Metrics::together([("ours", now), ("again", client.metrics())]);
    assert_samples(&together, "leasehold-together.metrics");
    Ok(())
}

async fn names(client: &Client, endpoints: &MemoryEndpoints) -> Finished {
    let (text, key) = ("pay {ana@example.com} ü", "pay%20%7Bana%40example.com%7D%20%C3%BC");
    let name = LeaseName::from_text(text)?;
    assert_eq!((name.as_str(), name.key()), (text, key));
    assert_eq!((LeaseName::from_key(key), LeaseName::from_key("%61")), (Some(name), None));
    let lease = client.lease(text).acquire().await?;
    assert_eq!((lease.name(), &*lease.baggage()[0].1), (text, key));
    assert!(endpoints.servers().iter().any(|server| server.get(&format!("lh:lock:{key}")).is_some()));
    client.lease("x".repeat(1_024)).acquire().await?.release().await?;
    assert!(matches!(LeaseName::from_text(&"x".repeat(1_025)), Err(NameError::TooLong { len: 1_025 })));
    Ok(())
}

async fn handles(client: &Client) -> Finished {
    let both = client.lease("account:7").and("account:2").ttl(20 * SECOND).acquire().await?;
    assert_eq!(both.ttl(), 20 * SECOND);
    let other: LeaseHandle = both.by_name("account:2").unwrap();
    assert!(other.name() == "account:2" && both.by_name("account:3").is_none());
    #[allow(deprecated)]
    let handle: LeaseHandle = both.clone();
    both.release().await?;
    assert!(!handle.is_valid());

    let _slots = [
        client.lease("import").holders(2).acquire().await?,
        client.lease("import").holders(2).acquire().await?,
    ];
    let full = client.lease("import").holders(2).try_acquire().await.unwrap_err();
    assert!(matches!(&full, AcquireError::Held { name, .. } if name == "import"), "{full}");
    Ok(())
}

async fn holders(client: &Client) -> Finished {
    assert_eq!(client.holder("relay").await?, None);
    let lease = client.lease("relay").acquire().await?;
    let holder: LeaseHolder = client.holder("relay").await?.unwrap();
    assert_eq!(holder.fencing_token, Some(lease.fencing_token()));
    let who: &Holder = holder.client.as_ref().unwrap();
    assert_eq!((&*who.application, who.process_id), ("shop", std::process::id()));
    assert!(holder.to_string().contains(&who.to_string()));
    let wrong = client.holder("").await.unwrap_err();
    assert!(matches!(wrong, HolderError::Name(NameError::Empty)) && !matches!(wrong, HolderError::Forked));
    Ok(())
}

/// Users put these texts into labels of their own metrics.
fn outcomes() {
    use AcquisitionOutcome::*;
    let all = [
        Granted,
        Held,
        NoQuorum,
        NotALock,
        ValidityExhausted,
        Overloaded,
        Skipped,
        Invalid,
        Shutdown,
        Cancelled,
    ];
    assert_eq!(
        all.map(AcquisitionOutcome::as_str).join(" "),
        "granted held no_quorum not_a_lock validity_exhausted overloaded skipped invalid shutdown cancelled"
    );
}
