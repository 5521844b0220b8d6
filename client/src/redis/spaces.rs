//! Finds the namespaces and databases in which a server is a member of a set.

use std::collections::BTreeSet;

use leasehold_proto::trouble::Trouble;
use leasehold_proto::{SetRecord, Space};

use super::dial::Dialer;
use super::failure::Failure;
use super::reply::trouble;
use super::side_connection::SideConnection;
use crate::endpoint::search::{go_on_if, scan};
use crate::endpoint::{CallError, Candidates, Spaces};

/// The most calls to `SCAN` in one database, each for about a thousand keys.
const SCANS_MAX: u32 = 2_000;

/// The function library knows each space that is in use, however many keys there are. After a restart, only the keys tell.
/// `scanned` has those in the database of the dialer, if they were read already.
pub(super) async fn find(dialer: &Dialer, scanned: Option<&Candidates>) -> Spaces {
    let mut spaces = Spaces::default();
    if let Err(trouble) = add_all(dialer, scanned, &mut spaces).await {
        spaces.miss(trouble);
    }
    spaces
}

async fn add_all(dialer: &Dialer, scanned: Option<&Candidates>, spaces: &mut Spaces) -> Result<(), Trouble> {
    // A connection of its own, because it selects other databases.
    let server = SideConnection::open(dialer).await?;
    let info = server.call("INFO", &["keyspace"]).await.map_err(|error| trouble(&error))?;
    let info = info.into_string().ok_or("unexpected reply to INFO")?;
    let in_use = server.spaces_in_use("").await.unwrap_or_else(|error| {
        // Without a library, the keys tell all.
        if error != CallError::NoLibrary {
            spaces.miss(error.trouble());
        }
        Vec::new()
    });
    let in_use: BTreeSet<(u8, &str)> = in_use
        .iter()
        .filter_map(|name| name.rsplit_once('@'))
        .filter_map(|(namespace, database)| Some((database.parse().ok()?, namespace)))
        .collect();
    let with_keys = info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')?.0.parse().ok());
    let databases: BTreeSet<u8> = with_keys.chain(in_use.iter().map(|(database, _)| *database)).collect();

    for database in databases {
        server.call("SELECT", &[&database.to_string()]).await.map_err(|error| trouble(&error))?;
        let scanned = scanned.filter(|_| database == dialer.address.database);
        let mut candidates = scanned.cloned().unwrap_or_default();
        let add = |key: &str| {
            candidates.add(key);
            go_on_if(!candidates.is_overfull())
        };
        let outcome = match scanned {
            Some(_) => Ok(()),
            None => scan(SCANS_MAX, |cursor| server.scan("*:member", cursor), add).await,
        };
        if candidates.is_overfull() {
            spaces.miss(format!("over {} of its keys end in :member", Candidates::LEN_MAX).as_str());
        } else if let Err(incomplete) = outcome {
            spaces.miss(incomplete);
        }
        let mut namespaces = candidates.namespaces;
        namespaces
            .extend(in_use.iter().filter(|(its, _)| *its == database).map(|(_, name)| (*name).to_owned()));
        for namespace in namespaces {
            let is_in_use = in_use.contains(&(database, namespace.as_str()));
            let space = Space { namespace, database };
            match server.call("GET", &[&space.member_key()]).await {
                Ok(value) if value.is_null() && is_in_use => spaces.found.push((space, None)),
                Ok(value) => {
                    let record = value.as_str().and_then(|text| SetRecord::of_member(&text));
                    spaces.found.extend(record.map(|record| (space, Some(record))));
                }
                // Each further read would wait as long.
                Err(error @ (Failure::TimedOut | Failure::Closed)) => return Err(trouble(&error)),
                Err(_) if is_in_use => spaces.found.push((space, None)),
                Err(Failure::Server(text)) if text.starts_with("WRONGTYPE") => {}
                // The key may as well be an application's.
                Err(error) => {
                    let (key, problem) = (space.member_key(), trouble(&error).problem);
                    spaces.miss(format!("key {} was not read: {problem}", key.escape_debug()).as_str());
                }
            }
        }
    }
    Ok(())
}
