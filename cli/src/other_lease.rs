//! Warns of callers that name another number of holders, because more commands may be at work than anybody wants.

use std::time::Duration;

use futures::future::join_all;
use leasehold::internal::admin;
use leasehold::internal::terminal::log;
use leasehold::{Client, ClientBuilder};
use tokio::time;

use crate::holder::{holder, is_held};

/// How long to look at first: a server that is down must not delay a command for longer.
const LOOK_MAX: Duration = Duration::from_secs(2);
/// When to look again. Each pause is longer by this time.
const PAUSE: Duration = Duration::from_secs(2);

/// Warns once of each such caller's lease that is held at this time, or later while this process runs.
pub(crate) async fn warn(client: &Client, builder: &ClientBuilder, name: &str, holders: u16) {
    if holders == 1 {
        return;
    }
    let (builder, mut others) = (builder.clone(), vec![name.to_owned(), format!("{name}.{}", holders + 1)]);
    // The other lease may be on a set that is down, which must not delay the command. The next look may succeed.
    let patience = if client.is_ready() { LOOK_MAX } else { Duration::ZERO };
    let _ = time::timeout(patience, look(&builder, &mut others, holders)).await;
    tokio::spawn(async move {
        for pauses in 1.. {
            time::sleep(PAUSE * pauses).await;
            look(&builder, &mut others, holders).await;
        }
    });
}

async fn look(builder: &ClientBuilder, others: &mut Vec<String>, holders: u16) {
    let find = async |name: &String| {
        let status = admin::status(builder, Some(name), 1).await.ok()?;
        status.leases.into_iter().find(is_held)
    };
    let mut found = join_all(others.iter().map(find)).await.into_iter();
    others.retain(|name| {
        let lease = found.next().flatten();
        if let Some(lease) = &lease {
            log!(
                "another lease {name:?} is held by {}: this is one of {holders} holders; every caller must name the same number",
                holder(lease)
            );
        }
        lease.is_none()
    });
}
