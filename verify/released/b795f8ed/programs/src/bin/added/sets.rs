//! What was new in `leasehold` for operators, on real servers. Each namespace is a set of its own.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, admin};

use super::Finished;

const SECOND: Duration = Duration::from_secs(1);

async fn is_for_failovers(builder: &ClientBuilder) -> bool {
    admin::members(builder).await.unwrap().iter().all(|report| report.failovers)
}

pub(crate) async fn check(urls: &str) -> Finished {
    let urls: Vec<&str> = urls.trim().split(',').collect();
    let set = |namespace: &str| {
        let builder = Client::builder().endpoints(urls.clone()).namespace(namespace);
        builder.max_ttl(10 * SECOND).connect_timeout(20 * SECOND)
    };

    admin::declare_new_for_failovers(set("failovers")).await?;
    assert!(is_for_failovers(&set("failovers")).await);
    set("failovers").connect().await?.lease("job").acquire().await?.release().await?;
    assert_eq!(admin::set_failovers(&set("failovers"), true).await?, None);
    assert!(admin::set_failovers(&set("failovers"), false).await? >= Some(10 * SECOND));
    assert!(!is_for_failovers(&set("failovers")).await);

    // A client has come first.
    let early = set("early").connect().await?;
    assert_eq!(admin::force_new(set("early").max_ttl(20 * SECOND)).await?, 10 * SECOND);
    early.lease("job").wait(20 * SECOND).acquire().await?.release().await?;

    // These servers are neither a cluster nor Sentinels, so this shows only that the URLs are read.
    let [first, second] = [0, 1].map(|index| urls[index].trim_start_matches("redis://"));
    let cluster = format!("redis-cluster://{first}?node={second}");
    let sentinel = |name| {
        format!(
            "redis-sentinel://user:word@{first}/1?sentinelServiceName={name}&node={second}&sentinelUsername=user&sentinelPassword=word"
        )
    };
    for (urls, labels) in [
        (vec![cluster.clone()], "slot/5460 slot/10922 slot/16383"),
        (vec![format!("{cluster}&slot=1&slot=2&slot=3")], "slot/1 slot/2 slot/3"),
        (["a", "b", "c"].map(sentinel).to_vec(), "sentinel/a sentinel/b sentinel/c"),
    ] {
        let endpoints = Client::builder().endpoints(urls).connect_lazy()?.endpoints();
        assert_eq!(endpoints.into_iter().map(|status| status.label).collect::<Vec<_>>().join(" "), labels);
    }
    Ok(())
}
