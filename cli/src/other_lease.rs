//! Warns of leases that people take for the one they name, because more commands may be at work than they want.

use std::time::Duration;

use futures::future::join_all;
use leasehold::internal::admin;
use leasehold::internal::terminal::log;
use leasehold::{Client, ClientBuilder};
use tokio::time;

use crate::endpoints::Endpoints;
use crate::holder::{holder, is_held};

/// How long to look at first: a server that is down must not delay a command for longer.
const LOOK_MAX: Duration = Duration::from_secs(2);
/// When to look again. Each pause is longer by this time.
const PAUSE: Duration = Duration::from_secs(2);

/// The settings and the name of a lease, and how it differs from the one that is meant.
type OtherLease = (ClientBuilder, String, String);

/// Warns once of each other lease that is held at this time, or later while this process runs: that in the
/// namespace of a settings file that is not read, and those of callers with another number of holders.
pub(crate) async fn warn(endpoints: &Endpoints, builder: &ClientBuilder, name: &str, holders: u16) {
    watch(others(endpoints, builder, name, holders), LOOK_MAX).await;
}

/// The same before a command. The other lease may be on a set that is down, which must not delay the command.
pub(crate) async fn warn_beside(
    client: &Client,
    endpoints: &Endpoints,
    builder: &ClientBuilder,
    name: &str,
    holders: u16,
) {
    let patience = if client.is_ready() { LOOK_MAX } else { Duration::ZERO };
    watch(others(endpoints, builder, name, holders), patience).await;
}

fn others(endpoints: &Endpoints, builder: &ClientBuilder, name: &str, holders: u16) -> Vec<OtherLease> {
    let mut others: Vec<OtherLease> = Vec::new();
    if let Some((path, namespace)) = endpoints.unused_namespace() {
        let setting = format!("set LEASEHOLD_NAMESPACE={namespace} to mean that one");
        let difference = format!("this is namespace \"lh\", and {path} names {namespace:?}; {setting}");
        others.push((builder.clone().namespace(namespace), name.to_owned(), difference));
    }
    if holders > 1 {
        let difference = format!("this is one of {holders} holders; every caller must name the same number");
        let slots = [name.to_owned(), format!("{name}.{}", holders + 1)];
        others.extend(slots.map(|name| (builder.clone(), name, difference.clone())));
    }
    others
}

async fn watch(mut others: Vec<OtherLease>, patience: Duration) {
    // If this takes too long, the next look may succeed.
    let _ = time::timeout(patience, look(&mut others)).await;
    tokio::spawn(async move {
        for pauses in 1.. {
            time::sleep(PAUSE * pauses).await;
            look(&mut others).await;
        }
    });
}

async fn look(others: &mut Vec<OtherLease>) {
    let find = async |(builder, name, _): &OtherLease| {
        let status = admin::status(builder, Some(name), 1).await.ok()?;
        status.leases.into_iter().find(is_held)
    };
    let mut found = join_all(others.iter().map(find)).await.into_iter();
    others.retain(|(_, name, difference)| {
        let lease = found.next().flatten();
        if let Some(lease) = &lease {
            log!("another lease {name:?} is held by {}: {difference}", holder(lease));
        }
        lease.is_none()
    });
}
