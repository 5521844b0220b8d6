//! Records how long each server did not answer or vote.

use std::collections::BTreeMap;
use std::ops::Range;

use loadgen_record::{Outage, OutageKind, Server};

/// The most outages of one server that are listed. Further ones only count towards its totals.
const LISTED_MAX: usize = 100;
/// A cause that another replaces so soon was a passing state, as in the middle of an operator's move.
const PASSING_NS: u64 = 500_000_000;

/// The outages of one server. Times are on the machine-wide clock.
#[derive(Debug, Default)]
pub(super) struct OutageLog {
    server: Server,
    /// Since when each current outage lasts, and why.
    current: BTreeMap<OutageKind, (u64, String)>,
}

impl OutageLog {
    /// `url` has no password.
    pub(super) fn new(url: String) -> Self {
        Self { server: Server { url, ..Server::default() }, ..Self::default() }
    }

    /// Notes that the server has this kind of outage from `at_ns` on, for this cause, or no longer has it.
    pub(super) fn note(
        &mut self,
        kind: OutageKind,
        cause: Option<String>,
        at_ns: u64,
        measured_ns: &Range<u64>,
    ) {
        if let Some(cause) = cause {
            let (since_ns, first) = self.current.entry(kind).or_insert((at_ns, String::new()));
            if at_ns.saturating_sub(*since_ns) < PASSING_NS {
                *first = cause;
            }
            return;
        }
        let Some((since_ns, cause)) = self.current.remove(&kind) else { return };
        let [start_ms, end_ms] =
            [since_ns, at_ns].map(|ns| ns.min(measured_ns.end).saturating_sub(measured_ns.start) / 1_000_000);
        let total_ms = match kind {
            OutageKind::NoAnswer => &mut self.server.no_answer_ms,
            OutageKind::NoVote => &mut self.server.no_vote_ms,
        };
        *total_ms += end_ms.saturating_sub(start_ms);
        if end_ms > start_ms && self.server.outages.len() < LISTED_MAX {
            self.server.outages.push(Outage { kind, start_ms, end_ms, cause });
        }
    }

    /// The gravest outage that the server has at present.
    pub(super) fn current(&self) -> Option<OutageKind> {
        self.current.keys().next().copied()
    }

    /// The server, with its current outages ended at the end of the measured part.
    pub(super) fn finish(mut self, measured_ns: &Range<u64>) -> Server {
        for kind in [OutageKind::NoAnswer, OutageKind::NoVote] {
            self.note(kind, None, measured_ns.end, measured_ns);
        }
        self.server
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_measured_part_of_an_outage_counts() {
        let measured_ns = 1_000_000_000..5_000_000_000;
        let mut log = OutageLog::default();
        for (kind, cause, at_ms) in [
            (OutageKind::NoAnswer, Some("in the warm-up"), 100),
            (OutageKind::NoAnswer, None, 200),
            (OutageKind::NoAnswer, Some("refused"), 500),
            (OutageKind::NoAnswer, Some("another cause"), 1_200),
            (OutageKind::NoAnswer, None, 1_500),
            (OutageKind::NoVote, Some("a move has not ended"), 1_500),
            (OutageKind::NoVote, Some("in quarantine"), 1_700),
        ] {
            log.note(kind, cause.map(str::to_owned), at_ms * 1_000_000, &measured_ns);
        }
        let server = log.finish(&measured_ns);
        assert_eq!((server.no_answer_ms, server.no_vote_ms), (500, 3_500));
        let listed: Vec<_> = server.outages.iter().map(|outage| (outage.start_ms, &*outage.cause)).collect();
        assert_eq!(listed, [(0, "refused"), (500, "in quarantine")]);
    }
}
