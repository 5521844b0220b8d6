//! Warns of callers that name another number of holders, because more commands may be at work than anybody wants.

use std::time::Duration;

use futures::future::join_all;
use leasehold::Client;
use leasehold::internal::terminal::log;
use tokio::sync::oneshot;
use tokio::time;

/// How long the first look may delay this process's exit. The other lease may be on a set that is down.
const LOOK_MAX: Duration = Duration::from_millis(250);
/// When to look again. Each pause is longer by this time.
const PAUSE: Duration = Duration::from_secs(2);

/// Warns once of each such caller's lease that is held at this time, or later while this process runs. It looks beside the
/// command's own request. Await the result before the exit, so that a short command gets its warning too.
pub(crate) fn warn(client: &Client, name: &str, holders: u16) -> impl Future<Output = ()> + use<> {
    let (looked, first_look) = oneshot::channel::<()>();
    if holders > 1 {
        let (client, mut others) = (client.clone(), vec![name.to_owned(), format!("{name}.{}", holders + 1)]);
        tokio::spawn(async move {
            look(&client, &mut others, holders).await;
            drop(looked);
            for pauses in 1.. {
                time::sleep(PAUSE * pauses).await;
                look(&client, &mut others, holders).await;
            }
        });
    }
    async { drop(time::timeout(LOOK_MAX, first_look).await) }
}

async fn look(client: &Client, others: &mut Vec<String>, holders: u16) {
    let mut found = join_all(others.iter().map(|name| client.holder(name))).await.into_iter();
    others.retain(|name| {
        let Some(Ok(Some(holder))) = found.next() else { return true };
        log!("another lease {name:?} is held by {holder}: this is one of {holders} holders; every caller must name the same number");
        false
    });
}
