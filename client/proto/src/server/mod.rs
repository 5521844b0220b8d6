//! The rules of an endpoint, written twice: in Lua for real servers, and in Rust for the simulator and for endpoints
//! in memory. `client/tests/differential.rs` compares the two, so change both.
//!
//! * [`library`]: the Lua files as one text. `head.lua` lists the functions and the keys.
//! * [`store`]: one endpoint in Rust. Each of its other modules names the Lua files that it mirrors. `keyspace` stands
//!   in for Redis itself.

mod admission;
mod batch;
mod keyspace;
pub mod library;
mod peers;
mod queue;
mod record;
pub mod store;
