//! The rules of an endpoint, written twice: in Lua for real servers, and in Rust for the simulator and for endpoints
//! in memory. `client/tests/functions/differential/` compares the two, so change both.
//!
//! * [`library`]: the Lua files as one text, and the names that each shares. `head.lua` lists the functions and the keys.
//! * [`store`]: one endpoint in Rust. `keyspace` stands in for Redis itself, and `votes` for some fields of a space.
//! * Every other module is the twin of the Lua file with its name. `head.lua`, `common.lua`, `register.lua`,
//!   `upgrade.lua`, `old_*.lua` and `fast_*.lua` have none: they load a library, serve the last release, or only save time.
//!
//! # Memory
//!
//! | note | holds | expires |
//! |---|---|---|
//! | lock | `OWNER:TOKEN` | with the lease |
//! | grace lock | the owner of a lease whose renewals fail | after ten TTLs, at most the set's longest TTL |
//! | revocation | why an operator revoked an owner's lease | after the lease |
//! | counter | the largest token drawn for any name in a stripe | never, but old ones merge |
//! | job | the same as the key `lh:started:NAME` | with that key |
//!
//! # Keys
//!
//! | key | holds | expires |
//! |---|---|---|
//! | `lh:member` | the admission record: this endpoint's identity, its set, and a random value that changes with every loss of data | after some 100,000 years |
//! | `lh:fence:max` | the largest token, to within a second | never |
//! | `lh:started:NAME` | when a scheduled job last started ([`job`](crate::job)) | after the job's interval |
//! | `lh:run:NAME`, `lh:client:CLIENT` | a job's last run, and a client's host and process, for `leasehold status` | after 40 days, and 10 minutes after the client's last lease |
//!
//! `NAME` is percent-encoded. So it contains no space, `@` or brace. Spaces separate the fields of notifications,
//! and a cluster reads braces as a hash tag.
//!
//! # Noticing a loss of data
//!
//! The record's expiry time is random, and serves as its fingerprint. The endpoint subtracts the record's `PTTL`
//! from the expiry time in memory. If the record is unchanged, the result is the server's clock. If the result is
//! not within 0.1 s after the last full check, the endpoint compares the two copies in full again.
//!
//! | event | the endpoint |
//! |---|---|
//! | backup, `BGSAVE`, `SCRIPT FLUSH`, a newer client's library | keeps voting |
//! | restart, promotion from replica, `DEBUG RELOAD`, old data by replication, `FUNCTION LOAD REPLACE` by hand, a changed or an older record | goes into quarantine. A new process ends it by [catching up](crate::membership::page) |
//! | an eviction, `DEL` or `FLUSHALL` | keeps voting, and writes the record again. It goes into quarantine if the missing record may have been another process's: in a cluster, or after a change of the replication id |
//! | its slot migrates to another node of its cluster | goes into quarantine |
//! | it gets a replica | refuses to vote, unless its set is made for failovers |
//! | another server starts with a copy of its data | keeps voting until the other members have given it up for the copy |
//! | it was another member's replica | gets its own identity back from the set's record, and goes into quarantine |
//!
//! A vote tells only how long a quarantine lasts. So a client that meets a new one looks once more, and its error
//! names the reason.
//!
//! # The voter text
//!
//! Every request carries a string that identifies the endpoint's set, its member id, and what the endpoint knows of
//! the other members. If any of these changes, the endpoint rejects the old string, and the client fetches the new
//! one. So no client counts a vote without having seen the change.
//!
//! # Decisions
//!
//! | decision | instead of | reason |
//! |---|---|---|
//! | locks in the library's memory | in keys | A server never trusts the locks that it has loaded or inherited, so they need no disk and no replica. Nobody can delete or evict them, and a grant costs less. In return, the library frees, limits and lists them itself. |
//! | wait queues in the library's memory | in keys | A waiter's request then runs no command instead of ten, and reaches neither the disk nor the replicas. In return, the library frees queues itself, and an upgrade drops them. |
//! | refuse servers that forbid `INFO` in functions | trusting the memory alone | Only `INFO` shows a promotion. A primary that was a replica meanwhile lacks another primary's votes. |
//! | a quarantine begins with the call that notices a loss | measuring it by uptime | The data may have been lost long after the start, and uptime jumps with the clock. |
//! | declaring a server new is a command | a setting | A setting would also skip the quarantine after every later loss of data. |

mod acquire_release;
mod addresses;
mod batch;
mod budget;
mod carry;
mod catch_up;
mod entries;
mod inspection;
mod jobs;
mod join;
mod keyspace;
pub mod library;
mod locks;
mod notes;
mod other_sets;
mod pages;
mod queue;
mod record;
mod roster;
mod schedule;
mod settle;
mod show;
mod single;
pub mod store;
mod tokens;
mod votes;
mod waiters;
mod write;

pub(crate) use entries::SETTLING_US;
pub(crate) use store::OTHER_VOTER;
