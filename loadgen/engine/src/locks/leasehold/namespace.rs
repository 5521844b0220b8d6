//! Gives a run a namespace of its own if the user's has no set. A set in that one would let a spare grant leases that are held.

use fred::interfaces::KeysInterface as _;
use futures::TryStreamExt as _;
use futures::future::join_all;
use leasehold::internal::admin::{self, AdminError};

use super::{NAMESPACE, builder};
use crate::locks::Setup;
use crate::servers::{ConnectError, connection, without_password};

/// How many keys each call of a scan covers.
const SCAN_LEN: u32 = 1_000;

/// Makes a set in a random namespace, and returns that. `None` unless all servers say that the user's has no set.
pub(crate) async fn make_own(setup: &Setup, is_shared: bool) -> Result<Option<String>, ConnectError> {
    let builder = builder(setup, &setup.urls())?;
    let reports = admin::members(&builder).await.map_err(ConnectError::of)?;
    if !reports.iter().all(|report| report.answers && report.members.is_empty()) {
        return Ok(None);
    }
    if is_shared {
        return Err(ConnectError(
            "a run on several machines needs a set, and these servers have none in this namespace. Give all machines a \
             LEASEHOLD_NAMESPACE that nothing else uses, such as lh:loadgen, and first run `leasehold members create` with it"
                .to_owned(),
        ));
    }
    // The users of deploy/leasehold.acl may use the keys below their own namespace.
    let namespace =
        format!("{}:loadgen-{:016x}", setup.namespace.as_deref().unwrap_or(NAMESPACE), rand::random::<u64>());
    let builder = builder.namespace(&namespace);
    let declared = match admin::declare_new(builder.clone()).await {
        // They may have replicas.
        Err(AdminError::Connect(_)) => admin::declare_new(builder.failovers(true)).await,
        declared => declared,
    };
    if let Err(error) = declared {
        remove(setup, &namespace).await;
        return Err(ConnectError::of(error));
    }
    Ok(Some(namespace))
}

/// Dissolves the set of such a namespace, deletes its keys, and warns of what remains.
pub(crate) async fn remove(setup: &Setup, namespace: &str) {
    let (urls, pattern) = (setup.urls(), format!("{namespace}:*"));
    // First, because this writes a key.
    let dissolve = async {
        admin::dissolve(&builder(setup, &urls)?.namespace(namespace)).await.map_err(ConnectError::of)
    };
    if let Err(error) = dissolve.await {
        log!(
            "warning: servers may name the set of namespace {namespace} until they restart, which needs no action: {error}"
        );
    }
    for (url, outcome) in urls.iter().zip(join_all(urls.iter().map(|url| delete(url, &pattern))).await) {
        if let Err(error) = outcome {
            log!(
                "warning: the keys {pattern} remain on {}, so delete them yourself: {error}",
                without_password(url)
            );
        }
    }
}

async fn delete(url: &str, pattern: &str) -> Result<(), ConnectError> {
    let client = connection::connect(url).await?;
    let deleted = async {
        let keys: Vec<_> = if fred::interfaces::ClientLike::is_clustered(&client) {
            client.scan_cluster_buffered(pattern, Some(SCAN_LEN), None).try_collect().await?
        } else {
            client.scan_buffered(pattern, Some(SCAN_LEN), None).try_collect().await?
        };
        // One by one, because in a cluster they have different slots.
        for part in keys.chunks(SCAN_LEN as usize) {
            join_all(part.iter().map(|key| client.del::<(), _>(key)))
                .await
                .into_iter()
                .try_for_each(|deleted| deleted)?;
        }
        Ok(())
    };
    deleted.await.map_err(|error| ConnectError::of(connection::in_words(&error)))
}
