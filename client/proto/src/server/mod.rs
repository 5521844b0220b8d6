//! The rules of an endpoint, written twice: in Lua for real servers, and in Rust for the simulator and for endpoints
//! in memory. `client/tests/functions/differential/` compares the two, so change both.
//!
//! * [`library`]: the Lua files as one text, and the names that each shares. `head.lua` lists the functions and the keys.
//! * [`store`]: one endpoint in Rust. `keyspace` stands in for Redis itself.
//! * Every other module is the twin of the Lua file with its name. `head.lua`, `common.lua`, `register.lua`,
//!   `upgrade.lua`, `migration.lua`, `notes.lua` and `fast_*.lua` have none: they load a library, need a cluster, or only save time.
//!
//! # Keys
//!
//! | key | holds | expires |
//! |---|---|---|
//! | `lh:lock:NAME` | the lock: `OWNER:TOKEN` | with the lease |
//! | `lh:grace:NAME` | the owner of a grace lock, which keeps a lease alive while renewals fail | after ten TTLs, at most the set's longest TTL |
//! | `lh:fence:STRIPE` | the largest token drawn for any name in the stripe | never |
//! | `lh:member` | the admission record: this endpoint's identity, its set, and a random value that changes with every loss of data | after some 100,000 years |
//! | `lh:revoked:OWNER` | why an operator revoked a lease | after the lease |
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
//! | restart, promotion from replica, `DEBUG RELOAD`, old data by replication, `FUNCTION LOAD REPLACE` by hand, `FLUSHALL`, `SWAPDB`, a changed record | goes into quarantine |
//! | on a server that may evict: an eviction, or `FLUSHALL` | keeps voting, by its copies (`server/copies.lua`). It goes into quarantine only if a vote predates them, or if a missing record may have been another process's |
//! | a key moves to another node of its cluster, and the slot stays | goes into quarantine. The endpoint remembers when each key expires, and so notices a key that vanishes early (`server/migration.lua`) |
//! | it gets a replica | refuses to vote, unless its set is made for failovers |
//! | another server starts with a copy of its data | keeps voting; the copy can take over only after the original has stopped |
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
//! | wait queues in the library's memory | in keys | A waiter's request then runs two reads instead of ten commands, and reaches neither the disk nor the replicas. In return, the library frees queues itself, and an upgrade drops them. |
//! | refuse servers that forbid `INFO` in functions | treating them as caches | Only `INFO` shows a promotion. A primary that was a replica meanwhile has no copies of another primary's votes. |
//! | a quarantine begins with the call that notices a loss | measuring it by uptime | The data may have been lost long after the start, and uptime jumps with the clock. |
//! | declaring a server new is a command | a setting | A setting would also skip the quarantine after every later loss of data. |
//! | a member of a cluster remembers its keys | a quarantine after each `MIGRATE` | `INFO` counts for the whole server, so any rebalancing would end all leases. |

mod acquire_release;
mod batch;
mod carry;
mod copies;
mod counters;
mod inspection;
mod join;
mod keyspace;
pub mod library;
mod locks;
mod peers;
mod queue;
mod record;
mod roster;
mod schedule;
mod settle;
mod show;
mod single;
pub mod store;
mod waiters;
mod write;
