//! Counts the servers behind one address. Each could vote for another client, and get a set of its own.

use std::collections::BTreeSet;

use futures::future::join_all;
use leasehold_proto::trouble::Trouble;

use super::dial::{Dialer, ServerAddress, keep_failure};
use super::greeting::greet;
use super::reply::trouble;
use crate::endpoint::field;

/// A balancer that picks one of two servers at random escapes this many connections once in 32,768 times.
const CONNECTIONS: usize = 16;

/// How many servers the connections meet. All are open at once, because a balancer may pick the server with the fewest.
pub(super) async fn count_servers(dialer: &Dialer) -> Result<usize, Trouble> {
    // A name with several addresses usually leads to the first.
    let addresses = dialer.addresses().await?;
    let ask = async |address: &ServerAddress| {
        let mut greeted = greet(dialer, address.clone(), None, &[&["INFO", "server"]]).await?;
        let info =
            greeted.replies.remove(0).map_err(|error| trouble(&error))?.into_string().unwrap_or_default();
        let run_id = field(&info, "run_id").ok_or("its INFO has no field run_id")?.to_owned();
        Ok((run_id, greeted.pipeline))
    };
    let (mut run_ids, mut failure) = (BTreeSet::new(), None);
    // A server may be near its limit of clients, or listen on only some addresses of its name.
    for answer in join_all(addresses.iter().cycle().take(CONNECTIONS).map(ask)).await {
        match answer {
            Ok((run_id, _)) => drop(run_ids.insert(run_id)),
            Err(trouble) => keep_failure(&mut failure, trouble),
        }
    }
    failure.filter(|_| run_ids.is_empty()).map_or(Ok(run_ids.len()), Err)
}
