//! A small model of the protocol, which explores every order of its steps. It has three endpoints, two or
//! three clients, and limited numbers of attempts, renewals and faults.
//!
//! The model implements the protocol a second time. The client's own state machines contain moments, random
//! bits and queues, so hardly any two states would be equal, and the exploration would never end. The
//! simulator runs the real state machines through some orders; this model checks the rules in all orders,
//! within the bounds of each configuration. A test compares the model's endpoints with the in-memory server.
//!
//! Events that are separate in reality are separate steps: a request is sent, it runs, and its reply arrives,
//! each at any time, in any order, or never. Time is stored as remaining ticks, so it may go on forever while
//! the number of states stays finite.
//!
//! # Layout
//!
//! * [`rules`]: the parameters of the protocol, and the mutations.
//! * [`state`]: the data on endpoints, pending requests, and the state of clients.
//! * [`endpoint`]: the operations of the function library.
//! * [`attempt`], [`lease`]: clients that acquire and hold a lease.
//! * [`wait_queue`]: requests that wait on an endpoint until it hands the lock over.
//! * [`properties`]: what must hold in every state.
//! * [`world`]: all steps that may follow a state, including time and faults.
//! * [`continuity`]: how an endpoint detects that it may have forgotten votes.
//! * [`membership`]: which endpoints belong to a set, and how that changes.
//! * [`processes`]: two servers with the same member's data.
//! * [`failovers`]: the same in a set that is made for failovers.
//! * [`records`]: servers whose record is out of date, because they have missed a later set.
//! * [`configurations`]: what to explore, and where each mutation must be found.

pub mod attempt;
pub mod configurations;
pub mod continuity;
pub mod endpoint;
pub mod failovers;
pub mod lease;
pub mod membership;
pub mod processes;
pub mod properties;
pub mod records;
pub mod rules;
pub mod state;
pub mod wait_queue;
pub mod world;
