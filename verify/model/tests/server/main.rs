//! Ties the model to the server: in every state that the model's endpoint can reach, the in-memory server reacts
//! like it. A differential test of the client compares the in-memory server with the function library.
//!
//! Each history of the model is a sequence of such reactions, on endpoints that know nothing of each other. So
//! one endpoint is enough here. Both searches are breadth first, and report the shortest history that leads to
//! a difference.
//!
//! The models of membership and processes are not compared, because one of their steps stands for several
//! requests.
#![allow(missing_docs, reason = "a test")]

mod continuity;
mod operations;

use leasehold_proto::LeaseName;
use leasehold_proto::Space;

/// The server's clock at the start.
const BEGIN_US: u64 = 1_700_000_000_000_000;

fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

fn name() -> LeaseName {
    LeaseName::new("job").expect("a valid name")
}
