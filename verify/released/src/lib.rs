//! The servers on which a released version writes its data, and on which tests open it again.

use std::error::Error;
use std::time::Duration;

use leasehold_test_servers::{Discovery, ReplicatedSet, Reply, Server, ServerOptions, SetShape, StartError};

/// Longer than a writer pauses servers, so that nothing takes them for failed.
const DOWN_AFTER: Duration = Duration::from_secs(60);
/// The stored records name these services.
pub const SENTINEL: Discovery =
    Discovery::Sentinels { count: 1, services: ["a", "b", "c"], has_password: true };
/// Each member is a hash slot.
pub const CLUSTER: Discovery = Discovery::Cluster { sets: 1, spares: 0 };

/// Starts three empty primaries. A set's record names them differently for each kind of discovery.
pub fn start_set(discovery: Discovery, options: &ServerOptions) -> Result<ReplicatedSet, StartError> {
    ReplicatedSet::start(SetShape { discovery, has_replicas: false, down_after: DOWN_AFTER }, options)
}

/// The whole name of a key on a member's server. In a cluster, it has that member's hash tag.
pub fn key(server: &Server, name: &str) -> Result<String, Box<dyn Error>> {
    let Reply::Array(records) = server.command(&["KEYS", "lh:*member"])? else {
        return Err("unexpected reply to KEYS".into());
    };
    let prefix = records.first().and_then(|record| record.text()?.strip_suffix("member"));
    Ok(format!("{}{name}", prefix.ok_or("the server has no admission record")?))
}
