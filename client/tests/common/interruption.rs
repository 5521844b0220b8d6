//! Lets a client connect in the middle of an operator's move.

use std::cell::Cell;
use std::thread;

use leasehold::internal::admin::Operator;
use leasehold::{ClientBuilder, EndpointState, EndpointStatus};

use crate::common;

thread_local! {
    /// The client that connects at the command's next note. `Operator::tell` cannot capture it.
    static NEXT_CLIENT: Cell<Option<ClientBuilder>> = const { Cell::new(None) };
}

/// Runs a move. The client connects when the move tells its cost, which is after its last look and before its first change.
pub(crate) async fn interrupt<F: Future>(
    client: ClientBuilder,
    command: impl FnOnce(Operator) -> F,
) -> F::Output {
    let tell = |_: &str| {
        if let Some(client) = NEXT_CLIENT.take() {
            let runtime = tokio::runtime::Handle::current();
            thread::spawn(move || runtime.block_on(admit_all(client))).join().unwrap();
        }
    };
    NEXT_CLIENT.set(Some(client));
    let outcome = command(Operator { tell }).await;
    assert!(NEXT_CLIENT.take().is_none(), "the command has told nothing");
    outcome
}

/// Connects a client until it has given all its endpoints their places.
pub(crate) async fn admit_all(builder: ClientBuilder) {
    let client = builder.auto_create(true).connect().await.unwrap();
    let is_member = |status: EndpointStatus| {
        matches!(status.state, EndpointState::Ready | EndpointState::Quarantined { .. })
    };
    common::eventually("all are members", || client.endpoints().into_iter().all(is_member)).await;
}
