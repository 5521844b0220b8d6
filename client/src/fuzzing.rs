//! Entry points for fuzzing and tests: parsers of servers' replies and a connection, which are otherwise private. No
//! promise of stability.

pub use crate::redis::fuzzing::{BareEndpoint, Element, batch_reply, join_reply, server_error, stream, wake};
