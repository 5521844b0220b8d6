//! Plays an upgrade from library 16, which kept its locks in keys. Shared by several test programs.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{AcquireError, Client, ClientBuilder, LossReason, OnUnknown, Renewal};
use leasehold_proto::server::library::LIBRARY_VERSION;
use leasehold_test_servers::Server;

use crate::{common, library};

/// Longer than the test, so that no renewal sets a lock again before the rival has asked.
const LONG: Duration = Duration::from_secs(30);

/// Makes a set of three on these servers with library 16, and upgrades it. Each kind of vote from before must still count.
pub(crate) async fn assert_votes_outlast(builder: ClientBuilder, servers: &[Server]) {
    let released = builder.clone().function_library(library::last_release());
    admin::declare_new(released.clone()).await.unwrap();
    let old = common::connect(released.clone()).await;
    let job = |client: &Client| {
        client.lease("report").min_interval(Duration::from_secs(3_600)).on_unknown(OnUnknown::Run).acquire()
    };
    job(&old).await.unwrap().release().await.unwrap();
    let asked_for = common::held(&old, "asked-for", LONG).await;
    let renewed = common::held(&old, "renewed", LONG).await;
    let given_back = common::held(&old, "given-back", LONG).await;
    let brief = common::held(&old, "brief", Duration::from_secs(3)).await;
    let revoked = old.lease("revoked").ttl(LONG).renewal(Renewal::Manual).acquire().await.unwrap();
    common::eventually("all three hold it", || revoked.votes() == 3).await;
    admin::revoke(&released, "revoked", "it is stuck").await.unwrap();
    let mut members = 0;
    for server in servers {
        for space in common::spaces(server) {
            let grace = format!("s graced {} 30000", common::SOMEBODY);
            assert_eq!(common::run_in(server, &space, &grace), [common::GRANTED]);
            members += 1;
        }
        assert!([":lock:renewed", ":grace:graced", ":revoked:"].iter().all(|key| server.says("KEYS *", key)));
    }
    assert_eq!(members, 3);

    let new = common::connect(builder.clone()).await;
    let version = format!("LIBRARY_VERSION = {LIBRARY_VERSION}");
    assert!(servers.iter().all(|server| server.says("FUNCTION LIST WITHCODE", &version)));
    // No server can list the locks that are still keys.
    let status = admin::status(&builder, None, 10).await.unwrap();
    assert!(status.is_cut || status.leases.len() == 6, "{status:?}");
    let holder = new.holder("asked-for").await.unwrap().unwrap();
    assert_eq!(holder.fencing_token, Some(asked_for.fencing_token()));
    renewed.renew().await.unwrap();
    for name in ["asked-for", "renewed", "brief", "revoked", "graced"] {
        let refused = new.lease(name).try_acquire().await.unwrap_err();
        assert!(refused.is_held(), "{name}: {refused}");
    }
    let refused = job(&new).await.unwrap_err();
    assert!(matches!(refused, AcquireError::AlreadyStarted { .. }), "{refused}");
    revoked.renew().await.unwrap_err();
    assert_eq!(revoked.lost().await, LossReason::Revoked);
    assert_eq!(revoked.revocation().as_deref(), Some("it is stuck"));
    let generation = brief.generation();
    common::eventually("two renewals", || brief.generation() >= generation + 2 || !brief.is_valid()).await;

    for lease in [given_back, asked_for, renewed, brief] {
        let (name, token) = (lease.name().to_owned(), lease.fencing_token());
        lease.release().await.unwrap();
        let next = new.lease(&name).wait(Duration::from_secs(2)).acquire().await.unwrap();
        assert!(next.fencing_token() > token, "{name}");
    }
    let reports = admin::members(&builder).await.unwrap();
    assert!(reports.iter().all(|report| report.votes), "{reports:?}");
}
