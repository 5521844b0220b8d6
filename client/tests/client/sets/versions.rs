//! Tests clients of this version and the next one on the same set, while instances are upgraded one by one,
//! and back again.

use std::time::Duration;

use leasehold::{Client, EndpointState, Lease};
use leasehold_proto::JoinRequest;
use leasehold_proto::server::library::{LIBRARY_VERSION, Library};
use leasehold_test_servers::RedisServers;

use crate::{common, library};

/// Short, so that leases are renewed meanwhile, but long enough for a busy machine.
const TTL: Duration = Duration::from_secs(3);

async fn instance(servers: &RedisServers, library: Library) -> Client {
    common::connect(common::builder(servers).ttl(TTL).function_library(library)).await
}

fn versions(servers: &RedisServers) -> Vec<u32> {
    let look = |server| library::join(server, &JoinRequest::Look).unwrap();
    servers.servers().iter().map(|server| look(server).library_version).collect()
}

/// Passes a lease from instance to instance. Each waits for it. No other lease may be lost, and no endpoint
/// may stop voting.
async fn pass_on(instances: &[&Client], kept: &[Lease]) {
    let mut held: Option<Lease> = None;
    for instance in instances.iter().chain(instances) {
        let next = instance.lease("passed-on").wait(Duration::from_secs(10)).acquire();
        let release = async {
            match held.take() {
                Some(lease) => lease.release().await,
                None => Ok(()),
            }
        };
        let (next, released) = tokio::join!(next, release);
        released.unwrap();
        let next = next.unwrap();
        next.renew().await.unwrap();
        held = Some(next);
    }
    for lease in kept {
        lease.renew().await.unwrap_or_else(|error| panic!("a lease that was held all the time: {error}"));
    }
    for instance in instances {
        let states = instance.endpoints();
        assert!(states.iter().all(|status| status.state == EndpointState::Ready), "{states:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_are_replaced_one_by_one_and_back_without_a_quarantine_or_a_lost_lease() {
    let servers = common::servers().await;
    let (now, next) = (Library::CURRENT, library::next_version());
    let [old, other_old] = [instance(&servers, now).await, instance(&servers, now).await];
    let mut kept = vec![old.lease("kept-by-old").acquire().await.unwrap()];
    assert_eq!(versions(&servers), [LIBRARY_VERSION; 3]);

    // The first new instance loads the next version of the library.
    let new = instance(&servers, next).await;
    assert_eq!(versions(&servers), [LIBRARY_VERSION + 1; 3]);
    kept.push(new.lease("kept-by-new").acquire().await.unwrap());
    pass_on(&[&old, &new, &other_old], &kept).await;

    // Upgrade the other instance too, and then go back to the old version.
    drop(other_old);
    let other_new = instance(&servers, next).await;
    pass_on(&[&other_new, &old, &new], &kept).await;
    drop(other_new);
    let back = instance(&servers, now).await;
    pass_on(&[&new, &back, &old], &kept).await;
    assert_eq!(
        versions(&servers),
        [LIBRARY_VERSION + 1; 3],
        "an older client leaves the newer library alone"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_instance_that_may_not_replace_the_library_does_with_the_older_one() {
    let servers = common::servers().await;
    let old = instance(&servers, Library::CURRENT).await;
    for server in servers.servers() {
        server.command(&["ACL", "SETUSER", "default", "-function"]).unwrap();
    }
    let new = instance(&servers, library::next_version()).await;
    let kept = [
        new.lease("kept-by-new").acquire().await.unwrap(),
        old.lease("kept-by-old").acquire().await.unwrap(),
    ];
    pass_on(&[&old, &new], &kept).await;
    assert_eq!(versions(&servers), [LIBRARY_VERSION; 3]);
}
