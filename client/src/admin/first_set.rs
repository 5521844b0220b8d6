//! Drives the [command that makes a first set](FirstSet) over real connections.

use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::advice::Check;
use leasehold_proto::membership::first_set::{self, Answer, Cause, FirstSet, Goal, Step};
use leasehold_proto::trouble::Kind;
use leasehold_proto::{EndpointId, QuorumError, SetRecord};

use super::operator::Effect;
use super::servers::{Servers, addresses};
use super::{AdminError, Failure};
use crate::error::{ConfigError, ConnectError, EndpointReason, EndpointReasons, ReasonKind};
use crate::system::clock;

impl Servers {
    /// Prepares a command. With `failovers`, its set is made for failovers whatever the settings say.
    pub(super) fn first_set(&self, goal: Goal, failovers: bool) -> FirstSet {
        FirstSet::new(goal, self.membership().for_failovers(failovers), self.timeout_ms)
    }

    /// Creates a set as a client would.
    pub(super) async fn create_set(&self, failovers: bool) -> Result<(), Failure> {
        let mut command = self.first_set(Goal::Join, failovers);
        self.drive(&mut command).await?;
        command.handle_checked(self.clock.now(), None);
        self.drive(&mut command).await.map(drop)
    }

    /// Carries out the steps of a command, up to its [check](Step::Check) or its end. Returns whether it has more to do.
    pub(super) async fn drive(&self, command: &mut FirstSet) -> Result<bool, Failure> {
        loop {
            match command.poll_step(self.clock.now()) {
                Step::Ask(calls) => {
                    let answers = calls.into_iter().map(async |(endpoint, request)| {
                        let (sent, reply, received) =
                            self.ask_timed(&self.endpoints[endpoint.index()], &request).await;
                        Answer { endpoint, request, sent, received, reply }
                    });
                    let answers = join_all(answers).await;
                    command.handle_answers(self.clock.now(), clock::wall_us(), answers);
                }
                Step::Wait(until) => self.clock.sleep_until(until).await,
                Step::Check => return Ok(true),
                Step::Done(outcome) => {
                    return outcome.map(|()| false).map_err(|failure| self.explain(failure));
                }
            }
        }
    }

    fn explain(&self, first_set::Failure { cause, declared, has_set }: first_set::Failure) -> Failure {
        let error = match cause.map(|cause| self.error_of(cause)) {
            Some(error) if declared.is_empty() => error,
            error => {
                let cause = error.map(|error| format!(". The command failed for this reason: {error}"));
                let reason = format!(
                    "it may remain declared new, and would then grant at once in another server's place, so before \
                     any other use, follow the advice of {}{}",
                    self.reader.word(&Check::Doctor.into()),
                    cause.unwrap_or_default()
                );
                let labels = Vec::from_iter(declared.into_iter().map(|endpoint| self.label(endpoint)));
                AdminError::Endpoint { endpoint: labels.join(", "), reason }
            }
        };
        Failure { error, effect: has_set.map(|has_set| if has_set { Effect::HasSet } else { Effect::NoSet }) }
    }

    fn error_of(&self, cause: Cause) -> AdminError {
        match cause {
            Cause::Endpoint(endpoint, trouble) => {
                AdminError::Endpoint { endpoint: self.label(endpoint), reason: trouble.worded(&self.reader) }
            }
            Cause::NotNew(endpoint, record) => AdminError::NotNew {
                endpoint: self.label(endpoint),
                members: addresses(Some(&record)).join(", "),
            },
            Cause::OtherMembers(endpoint, record) => AdminError::ListDiffers {
                problem: format!(
                    "endpoint {} belongs to the set of {}; list exactly those members",
                    self.label(endpoint),
                    addresses(Some(&record)).join(", ")
                ),
            },
            Cause::OtherOptions(record) => AdminError::OptionsDiffer { problem: self.other_options(&record) },
            Cause::Recalled(endpoint) => AdminError::HasVoted {
                endpoint: self.label(endpoint),
                trace: "a client has known a set there, whose leases may still be held".to_owned(),
            },
            Cause::ListDiffers(trouble) => AdminError::ListDiffers { problem: trouble.worded(&self.reader) },
            Cause::Even(endpoints) => ConfigError::from(QuorumError { endpoints }).into(),
            Cause::Unfit(troubles) => {
                let reasons = troubles.into_iter().map(|(endpoint, trouble)| {
                    let is_silent = matches!(trouble.kind, Kind::Unanswered | Kind::Slow | Kind::Absent);
                    let kind = if is_silent { ReasonKind::Unanswered } else { ReasonKind::Refused };
                    EndpointReason::new(&self.label(endpoint), (kind, trouble.worded(&self.reader)))
                });
                let endpoints = EndpointReasons(reasons.collect());
                ConnectError::NoQuorum { after: Duration::ZERO, endpoints }.into()
            }
        }
    }

    fn other_options(&self, record: &SetRecord) -> String {
        let failovers = if record.failovers { " --failovers" } else { "" };
        let sets = record.list.as_ref().map(|_| format!(" --sets {}", record.sets())).unwrap_or_default();
        let ttl_s = record.lease_ttl_ms().div_ceil(1_000);
        format!(
            "the endpoints have a set with other options: --max-ttl {ttl_s}{failovers}{sets}. Name those; to change them, see \
             \"Replace, add or remove endpoints\" in docs/maintain.md"
        )
    }

    fn label(&self, endpoint: EndpointId) -> String {
        self.endpoints[endpoint.index()].label().to_owned()
    }
}
