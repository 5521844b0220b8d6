//! Asks several servers the same question, and finds the answer that counts.

use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use leasehold_proto::trouble::Trouble;
use tokio::time::sleep;

use crate::redis::dial::keep_failure;

/// Collects answers until they are enough, or all servers have answered or failed. `Err` if there is none.
///
/// Once there is one, the others get half of the connect `timeout`. The other half is for connecting to the primary.
pub(super) async fn gather<T>(
    asks: Vec<impl Future<Output = Result<T, Trouble>>>,
    timeout: Duration,
    is_enough: impl Fn(&[T]) -> bool,
) -> Result<Vec<T>, Trouble> {
    let mut asks: FuturesUnordered<_> = asks.into_iter().collect();
    let mut patience = pin!(sleep(timeout / 2));
    let (mut answers, mut failure) = (Vec::new(), None);
    while !is_enough(&answers) {
        tokio::select! {
            biased;
            outcome = asks.next() => match outcome {
                Some(Ok(answer)) => answers.push(answer),
                Some(Err(trouble)) => keep_failure(&mut failure, trouble),
                None => break,
            },
            () = &mut patience, if !answers.is_empty() => break,
        }
    }
    if answers.is_empty() { Err(failure.unwrap_or_else(Trouble::unanswered)) } else { Ok(answers) }
}

/// The answer of more than half of the `asked` servers.
pub(super) fn majority<T>(answers: &[T], asked: usize, agree: impl Fn(&T, &T) -> bool) -> Option<&T> {
    answers.iter().find(|one| 2 * answers.iter().filter(|other| agree(one, other)).count() > asked)
}

/// The answer of a majority, or else that of fewer servers if none contradicts them.
pub(super) fn verdict<T>(answers: &[T], asked: usize, agree: impl Fn(&T, &T) -> bool) -> Option<&T> {
    let unanimous = || answers.first().filter(|first| answers.iter().all(|other| agree(first, other)));
    majority(answers, asked, &agree).or_else(unanimous)
}
