//! The protocol of `leasehold` as pure, deterministic state machines. Their inputs are the time, replies and random
//! bits; their outputs are requests and events.
//!
//! This crate uses no socket, clock, thread or runtime. The same state machines run against real servers, endpoints
//! in memory, and the simulator.
//!
//! **Programs should depend on `leasehold`.** This crate makes no promise of stability, except for the types that
//! `leasehold` re-exports: [`FencingToken`], [`LeaseName`], [`LossReason`], [`NameError`], [`Quorum`],
//! [`QuorumError`] and [`Renewal`].
//!
//! # Methods of a state machine
//!
//! [`Attempt`], [`HeldLease`] and [`Validation`] share a pattern. Getters take `&self`. `handle_*` methods are
//! inputs, and take the current [`Moment`] if time matters. `poll_*` methods are outputs. After each input,
//! drain `poll_request`, then `poll_event` or `outcome`, then call `poll_timeout`.
//!
//! # Terms
//!
//! `docs/design.md` defines the admission record and the witness. [`membership`] has the roster and the permit.
//!
//! | term | meaning |
//! |---|---|
//! | blank | A server that belongs to no set, because it is new or has lost all its data. |
//! | space | A namespace in one database, such as `lh@0`. Every call names its space, and each space has its own set. |
//! | voter | The text by which a server says which member of which set it is. Any other server refuses the call. |
//! | ticket | The time at which a caller began to wait. It orders the queues, in the client and on the endpoints. |
//! | look | A client's request for a server's state, such as its set and its quarantine. |
//! | claim | A holder's reservation of a lock that it lacks on one server. It goes ahead of all waiters there. |
//! | link | The client's connection to one endpoint. |
//!
//! # Layout
//!
//! * [`engine`]: the state machine of a client for one set. It combines the others. [`sets`]: connects the engines of several.
//! * [`attempt`]: one attempt to acquire a lease, and when a waiter asks again. [`lease`]: renewal, grace locks,
//!   loss and release. [`validation`]: asks all endpoints one question.
//! * [`job`]: when a scheduled job may start, and which of its records operators copy.
//! * [`membership`]: which endpoints vote, how they join a set, and how they move to another one.
//! * [`server`]: what an endpoint does with a request, in Lua and in Rust.
//! * [`time`], [`validity`]: moments, clock drift and deadlines, in integers rounded against the holder.
//!   [`round_times`]: measured round trips, and the TTL derived from them. [`clocks`]: finds wrong clocks.
//! * [`quorum`], [`tally`]: the endpoints that vote, and counting their votes.
//! * [`name`], [`fence`]: lease names and tokens. [`wire`]: operations, replies and keys, and their encoding.
//!   [`trouble`]: a problem and its remedy. [`advice`]: remedies, and their words.
//! * [`slots`], [`limiter`]: when renewals are due, and their rate limit. [`reconnect_delay`]: when to connect again. `hash`: numbers for jitter and ids, from random bits.

pub mod advice;
pub mod attempt;
pub mod clocks;
pub mod durations;
pub mod engine;
mod error_text;
pub mod fence;
mod hash;
pub mod job;
pub mod lease;
pub mod limiter;
pub mod membership;
pub mod name;
pub mod quorum;
pub mod reconnect_delay;
pub mod round_times;
#[cfg(feature = "serde")]
mod serialization;
pub mod server;
pub mod sets;
pub mod slots;
pub mod tally;
pub mod time;
pub mod trouble;
pub mod validation;
pub mod validity;
pub mod wire;

pub use attempt::waiting::Waiting;
pub use attempt::{Attempt, AttemptFailure, AttemptParams, Grant};
pub use engine::Engine;
pub use fence::{ClientId, FencingToken, OwnerId};
pub use lease::{HeldLease, LeaseEvent, LeaseParams, LossReason, Renewal};
pub use limiter::Limiter;
pub use membership::join::{
    JoinReply, JoinRequest, Member, MemberId, Peer, ProcessId, Quarantine, SetId, SetRecord,
};
pub use name::{LeaseName, NameError};
pub use quorum::{EndpointId, EndpointSet, Quorum, QuorumError};
pub use sets::Sets;
pub use tally::Tally;
pub use time::Moment;
pub use validation::Validation;
pub use wire::lock_record::LockRecord;
pub use wire::operation::{Action, HandOver, Operation, Reply, Request, Round, Vote};
pub use wire::space::Space;
