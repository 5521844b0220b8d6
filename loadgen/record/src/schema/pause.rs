//! The times in which a lock granted nothing, and their causes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::text::{printable, seconds};
use crate::{Outage, OutageKind, Run};

/// A time in which nothing was granted, although a free name was wanted. Times count from the start of the measured part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantPause {
    pub start_ms: u64,
    pub end_ms: u64,
    /// Whether a grant followed before the run ended.
    pub is_over: bool,
}

impl GrantPause {
    /// A busy machine causes shorter ones.
    pub const LENGTH_MS_MIN: u64 = 500;

    pub const fn length_ms(&self) -> u64 {
        self.end_ms.saturating_sub(self.start_ms)
    }

    const fn overlaps(&self, start_ms: u64, end_ms: u64) -> bool {
        start_ms < self.end_ms && end_ms >= self.start_ms
    }
}

/// Why grants paused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseCause {
    /// In a word or two, for a chart or a cell.
    pub brief: String,
    /// As it follows the sentence about the pause.
    pub clause: String,
}

impl Run {
    /// The pauses of the grants. Empty for older runs too, which did not record them.
    pub fn pauses(&self) -> &[GrantPause] {
        self.grant_pauses.as_deref().unwrap_or_default()
    }

    /// The outages of a majority during a pause, or else its faults, or else any outage. `None` if there was none of them.
    pub fn pause_cause(&self, pause: &GrantPause) -> Option<PauseCause> {
        let servers = self.servers.as_deref().unwrap_or_default();
        let outages = servers
            .iter()
            .enumerate()
            .flat_map(|(at, server)| server.outages.iter().map(move |one| (at, one)));
        let mut outages: Vec<_> =
            outages.filter(|(_, outage)| pause.overlaps(outage.start_ms, outage.end_ms)).collect();
        outages.sort_by_key(|(_, outage)| outage.start_ms);
        let is_majority = outages.iter().map(|(at, _)| at).collect::<BTreeSet<_>>().len() * 2 > servers.len();
        let faults = self
            .parameters
            .faults
            .iter()
            .filter(|fault| pause.overlaps(fault.at_ms, fault.at_ms + fault.length_ms));
        // The fault that began next to the pause, and not one that lasts for the whole run.
        match faults.min_by_key(|fault| fault.at_ms.abs_diff(pause.start_ms)).filter(|_| !is_majority) {
            Some(fault) => {
                let (brief, target) = (printable(&fault.fault), printable(&fault.target));
                Some(PauseCause { clause: format!("during the fault {brief} of {target}"), brief })
            }
            None => of_outages(&outages, servers.len(), is_majority),
        }
    }

    /// For each cause, a sentence on its longest pause. It lacks its subject, such as "Grants".
    pub fn pauses_in_words(&self) -> Vec<String> {
        let mut pauses = self.pauses().to_vec();
        pauses.sort_by_key(|pause| std::cmp::Reverse((!pause.is_over, pause.length_ms())));
        let mut told = BTreeSet::new();
        let sentence = |pause: &GrantPause| {
            let cause = self.pause_cause(pause);
            told.insert(cause.as_ref().map(|cause| cause.brief.clone())).then_some(())?;
            let why = cause.map_or_else(|| "without a fault or an outage".to_owned(), |cause| cause.clause);
            let from_s = pause.start_ms as f64 / 1e3;
            Some(if pause.is_over {
                format!("paused for {} at second {from_s:.1}, {why}.", seconds(pause.length_ms()))
            } else {
                format!("paused from second {from_s:.1} to the end of the run, {why}.")
            })
        };
        pauses.iter().filter_map(sentence).collect()
    }
}

/// The first outage of each kind, and the quarantine if there is one, since that outlasts all else.
fn of_outages(outages: &[(usize, &Outage)], servers: usize, is_majority: bool) -> Option<PauseCause> {
    let quarantine = outages.iter().find(|(_, outage)| outage.cause.contains("quarantine"));
    let clauses = [OutageKind::NoAnswer, OutageKind::NoVote].into_iter().filter_map(|kind| {
        let of_kind = || quarantine.into_iter().chain(outages).filter(move |(_, outage)| outage.kind == kind);
        let count = of_kind().map(|(at, _)| at).collect::<BTreeSet<_>>().len();
        let who =
            if servers == 1 { "the server".to_owned() } else { format!("{count} of {servers} servers") };
        Some(format!("{who} {} ({})", kind.words(), printable(&of_kind().next()?.1.cause)))
    });
    let brief = match (quarantine, outages.first()?.1.kind) {
        _ if !is_majority => "a server was out",
        (Some(_), _) => "quarantine",
        (None, OutageKind::NoAnswer) => "server down",
        (None, OutageKind::NoVote) => "no votes",
    };
    // The other servers could have gone on.
    let link = if is_majority { "because" } else { "while" };
    Some(PauseCause {
        brief: brief.to_owned(),
        clause: format!("{link} {}", clauses.collect::<Vec<_>>().join(", and ")),
    })
}
