//! Finds the times in which a lock granted nothing at all, although a free name was wanted.

use std::ops::Range;

use loadgen_record::GrantPause;

const PAUSE_NS_MIN: u64 = GrantPause::LENGTH_MS_MIN * 1_000_000;

/// The time between two grants.
#[derive(Debug, Default)]
struct Gap {
    between_ns: Range<u64>,
    /// The name of the grant that ended it, and since when that name had been free.
    ended_by: Option<(u32, u64)>,
    /// From the first to the last moment at which somebody wanted a free name.
    wanted_ns: Option<Range<u64>>,
}

/// Takes grants and failures in the order of their results.
#[derive(Debug)]
pub(crate) struct Pauses {
    /// The long gaps, and then the one since the last grant.
    gaps: Vec<Gap>,
}

impl Pauses {
    pub(crate) fn new() -> Self {
        Self { gaps: vec![Gap { between_ns: 0..u64::MAX, ..Gap::default() }] }
    }

    /// Adds an acquisition that was granted at the end of `waited_ns`. Its name had been free since `free_ns`.
    pub(crate) fn grant(&mut self, key: u32, waited_ns: Range<u64>, free_ns: u64) {
        let granted_ns = waited_ns.end;
        if let Some(last) =
            self.gaps.pop().filter(|last| granted_ns.saturating_sub(last.between_ns.start) >= PAUSE_NS_MIN)
        {
            self.gaps.push(Gap {
                between_ns: last.between_ns.start..granted_ns,
                ended_by: Some((key, free_ns)),
                ..last
            });
        }
        // At a low rate, a prompt grant may come long after the lock has recovered.
        if granted_ns.saturating_sub(waited_ns.start) >= PAUSE_NS_MIN {
            self.wait(key, waited_ns, free_ns);
        }
        self.gaps.push(Gap { between_ns: granted_ns..u64::MAX, ..Gap::default() });
    }

    /// Adds an acquisition that has waited in vain, or for long.
    pub(crate) fn wait(&mut self, key: u32, waited_ns: Range<u64>, free_ns: u64) {
        for gap in self.gaps.iter_mut().rev().take_while(|gap| gap.between_ns.end > waited_ns.start) {
            // Another waiter may have had the name since.
            let free_ns = gap.ended_by.filter(|(of, _)| *of == key).map_or(free_ns, |(_, free_ns)| free_ns);
            let from_ns = waited_ns.start.max(free_ns).max(gap.between_ns.start);
            let to_ns = waited_ns.end.min(gap.between_ns.end);
            if from_ns <= to_ns {
                let known = gap.wanted_ns.get_or_insert(from_ns..to_ns);
                *known = known.start.min(from_ns)..known.end.max(to_ns);
            }
        }
    }

    /// Each pause, and whether a grant followed it.
    pub(crate) fn finish(self) -> Vec<(Range<u64>, bool)> {
        let pauses = self.gaps.into_iter().filter_map(|gap| Some((gap.wanted_ns?, gap.ended_by.is_some())));
        pauses.filter(|(pause_ns, _)| pause_ns.end - pause_ns.start >= PAUSE_NS_MIN).collect()
    }
}
