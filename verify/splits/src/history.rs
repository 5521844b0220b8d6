//! The leases of a run, and the checker that judges them.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

use jiff::{SignedDuration, Timestamp};
use rustix::time::{ClockId, clock_gettime};

/// A broken promise. Any other error means that the run could not be played.
#[derive(Debug)]
pub struct Violation(pub String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Violation {}

/// A lease as its holder saw it. Times are nanoseconds of the monotonic clock, which all processes share.
#[derive(Debug)]
struct Lease {
    client: usize,
    token: u64,
    asked: i64,
    from: i64,
    until: i64,
    is_lost: bool,
}

/// What the clients have reported.
#[derive(Debug, Default)]
pub struct History {
    /// The leases of each name, ordered by their start.
    names: BTreeMap<String, Vec<Lease>>,
    /// How many locks were handed over to each client.
    hand_overs: BTreeMap<usize, usize>,
}

impl History {
    /// Adds a worker's report: `NAME TOKEN ASKED FROM UNTIL kept|lost HAND_OVERS`.
    pub fn add(&mut self, client: usize, report: &str) -> Result<(), Box<dyn Error>> {
        let [name, token, asked, from, until, end, hand_overs] = report.split(' ').collect::<Vec<_>>()[..]
        else {
            return Err(format!("client {client} reports the lease {report:?}").into());
        };
        let (token, asked, from, until) = (token.parse()?, asked.parse()?, from.parse()?, until.parse()?);
        self.hand_overs.insert(client, hand_overs.parse()?);
        let leases = self.names.entry(name.to_owned()).or_default();
        let place = leases.partition_point(|lease| lease.from <= from);
        leases.insert(place, Lease { client, token, asked, from, until, is_lost: end == "lost" });
        Ok(())
    }

    /// Checks exclusion and the order of tokens. If any two leases break either, so do two that follow each other.
    pub fn judge(&self) -> Result<(), Violation> {
        let check = |what: &str, is_wrong: fn(&Lease, &Lease) -> bool| {
            let wrong: Vec<_> = self.successions().filter(|(_, one, next)| is_wrong(one, next)).collect();
            match wrong.iter().min_by_key(|(.., next)| next.from) {
                Some((name, one, next)) => Err(Violation(format!(
                    "{what} ({} in all), first of {name:?}:\n  {one}\n  {next}",
                    wrong.len()
                ))),
                None => Ok(()),
            }
        };
        check("two holders", |one, next| next.from < one.until)?;
        check("tokens out of order", |one, next| next.token <= one.token)
    }

    /// How many leases there were.
    pub fn grants(&self) -> usize {
        self.leases().count()
    }

    /// How many of them a release has handed over.
    pub fn hand_overs(&self) -> usize {
        self.hand_overs.values().sum()
    }

    /// How many of them were lost.
    pub fn losses(&self) -> usize {
        self.leases().filter(|lease| lease.is_lost).count()
    }

    /// How many grants were asked for before another client's lease had ended.
    pub fn meetings(&self) -> usize {
        self.successions()
            .filter(|(_, one, next)| one.client != next.client && next.asked < one.until)
            .count()
    }

    fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.names.values().flatten()
    }

    fn successions(&self) -> impl Iterator<Item = (&String, &Lease, &Lease)> {
        self.names
            .iter()
            .flat_map(|(name, leases)| leases.windows(2).map(move |two| (name, &two[0], &two[1])))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut all =
            self.names.iter().flat_map(|(name, leases)| leases.iter().map(move |lease| (name, lease)));
        all.try_for_each(|(name, lease)| writeln!(f, "{name}: {lease}"))
    }
}

impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [asked, from, until] = [self.asked, self.from, self.until].map(|ns| time_of_day(now_ns() - ns));
        let (client, token, end) = (self.client, self.token, if self.is_lost { "lost" } else { "released" });
        write!(f, "client {client} asked at {asked}, got token {token} at {from}, and {end} it at {until}")
    }
}

/// The time in UTC that was so long ago, to compare with the logs of servers and clients.
pub fn time_of_day(ago_ns: i64) -> String {
    (Timestamp::now() - SignedDuration::from_nanos(ago_ns)).strftime("%T%.3f").to_string()
}

/// The monotonic clock, which all processes share.
pub fn now_ns() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(reports: &[&str]) -> String {
        let mut history = History::default();
        reports
            .iter()
            .enumerate()
            .for_each(|(client, report)| history.add(client, &format!("{report} 0")).unwrap());
        history.judge().err().map(|violation| violation.0).unwrap_or_default()
    }

    #[test]
    fn leases_are_judged_by_name_in_the_order_of_their_starts() {
        assert_eq!(verdict(&["a 8 0 30 40 kept", "a 7 0 10 20 lost", "b 1 0 15 35 kept"]), "");
        assert!(verdict(&["a 8 0 30 40 kept", "a 7 0 10 90 kept"]).starts_with("two holders"));
        assert!(verdict(&["a 7 0 30 40 kept", "a 8 0 10 20 kept"]).starts_with("tokens out of order"));
        assert!(verdict(&["a 7 0 10 20 kept", "a 7 0 30 40 kept"]).starts_with("tokens out of order"));
    }
}
