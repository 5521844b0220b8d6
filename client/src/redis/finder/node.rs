//! A connection to a server that is only asked where the primary is: a Sentinel, or a node of a cluster.

use std::time::Duration;

use leasehold_proto::trouble::Trouble;
use tokio::time::Instant;

use crate::redis::dial::{Dialer, ServerAddress};
use crate::redis::failure::Failure;
use crate::redis::greeting::{Greeted, greet};
use crate::redis::pipeline::{Command, Pipeline, Reply};

/// An open connection. Dropping it closes it.
pub(super) struct NodeConnection {
    pipeline: Pipeline,
    timeout: Duration,
}

impl NodeConnection {
    /// Connects to the first of the dialer's addresses that answers. Also returns the reply to a first question.
    pub(super) async fn open(dialer: &Dialer, question: &[&str]) -> Result<(Self, Reply), Trouble> {
        Ok(dialer.race(|address| Self::open_at(dialer, address, question)).await?.1)
    }

    /// The same for one address.
    pub(super) async fn open_at(
        dialer: &Dialer,
        address: ServerAddress,
        question: &[&str],
    ) -> Result<(Self, Reply), Trouble> {
        // A Sentinel has no databases.
        let Greeted { pipeline, replies, .. } = greet(dialer, address, None, &[question]).await?;
        Ok((Self { pipeline, timeout: dialer.timeout }, only(replies)))
    }

    pub(super) async fn call(&self, words: &[&str]) -> Reply {
        self.pipeline.call(&[Command::new(words)], Instant::now() + self.timeout).await
    }

    pub(super) fn has_ended(&self) -> bool {
        self.pipeline.has_ended()
    }
}

/// The reply to a greeting's only question.
pub(super) fn only(mut replies: Vec<Reply>) -> Reply {
    replies.pop().unwrap_or(Err(Failure::Closed))
}
