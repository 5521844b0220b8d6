//! The rules of an endpoint, written twice: in Lua for real servers, and in Rust for the simulator and for endpoints
//! in memory. `client/tests/functions/differential/` compares the two, so change both.
//!
//! * [`library`]: the Lua files as one text. `head.lua` lists the functions and the keys.
//! * [`store`]: one endpoint in Rust. `keyspace` stands in for Redis itself.
//! * Every other module is the twin of the Lua file with its name. `head.lua`, `register.lua`, `upgrade.lua` and
//!   `migration.lua` have none: they load a library, or need a cluster.

mod acquire_release;
mod batch;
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
