//! Entry points for fuzzing: parsers of servers' replies that are otherwise private. No promise of stability.

pub use crate::redis::fuzzing::{Element, batch_reply, join_reply, server_error, wake};
