//! The metrics by which runs are compared.

use std::fmt;
use std::str::FromStr;

use loadgen_record::text::{decimal, ms, per_second, percent, rate, time, whole};
use loadgen_record::{Count, LONGEST_US, Run};

/// A metric of a run.
#[derive(Clone, Copy)]
pub struct Metric {
    /// The name in `--fail-if`.
    pub name: &'static str,
    /// The name in tables.
    pub label: &'static str,
    pub unit: Unit,
    pub figure: Figure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Microseconds, displayed as milliseconds.
    Time,
    PerSecond,
    Share,
    /// Seconds of processor time.
    Processor,
    /// A whole number.
    Count,
    Plain,
}

impl Unit {
    /// The unit of exported values.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Time => "us",
            Self::PerSecond => "1/s",
            Self::Share => "share",
            Self::Processor => "s",
            Self::Count | Self::Plain => "",
        }
    }
}

#[derive(Clone, Copy)]
pub enum Figure {
    /// The time of acquisitions at this quantile. For several runs, the median counts.
    Percentile(f64),
    /// Another measured value. `None` if a run has too few samples.
    Measured(fn(&Run) -> Option<f64>),
    /// A value that needs no punctual arrivals, so that it never has a mark.
    Computed(fn(&Run) -> Option<f64>),
    /// A count. `None` if it does not apply to the lock. For several runs, the sum counts.
    Counted(fn(&Run) -> Option<Count>),
}

impl fmt::Debug for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("there is no figure {0:?}; there are {names}, and any percentile, such as p95 or p99.99", names = Metric::ALL.map(|metric| metric.name).join(", "))]
pub struct UnknownMetric(String);

impl FromStr for Metric {
    type Err = UnknownMetric;

    fn from_str(name: &str) -> Result<Self, UnknownMetric> {
        let named = Self::ALL.into_iter().find(|metric| metric.name == name);
        named.or_else(|| Self::any_percentile(name)).ok_or_else(|| UnknownMetric(name.to_owned()))
    }
}

impl Metric {
    pub const GRANTED: Self =
        Self::counted("granted", "acquisitions granted", |run| Some(run.granted_count()));
    pub const P99: Self = Self::percentile("p99", "acquire p99", 0.99);
    pub const P50: Self = Self::percentile("p50", "acquire p50", 0.5);
    pub(crate) const P90: Self = Self::percentile("p90", "acquire p90", 0.9);
    pub(crate) const RATE: Self =
        Self::measured("rate", "grants per second", Unit::PerSecond, |run| Some(run.achieved_per_s));
    pub(crate) const CONTENTION: Self =
        Self::counted("contention", "contention: met a holder", |run| run.contention.met_a_holder.clone());
    pub(crate) const DOUBLE: Self = Self::counted("exclusion_violations", "double acquisitions", |run| {
        Some(run.safety.exclusion_violations.clone())
    });
    pub(crate) const PERFECT_P99: Self = Self {
        name: "perfect_p99",
        label: "p99 of a perfect queue",
        unit: Unit::Time,
        figure: Figure::Computed(|run| run.latency_us.perfect_queue.as_ref()?.p99),
    };
    pub(crate) const RENEWAL_PEAK: Self = Self {
        name: "renewal_peak",
        label: "most renewals in 1 s",
        unit: Unit::PerSecond,
        figure: Figure::Computed(|run| Some(run.renewals.rate?.peak_per_s as f64)),
    };
    pub(crate) const RETRIES: Self =
        Self::measured("retries", "retries per grant", Unit::Plain, |run| run.contention.retries_per_grant);
    pub const SERVER_CPU: Self =
        Self::measured("server_cpu", "processor time of servers", Unit::Processor, |run| {
            run.usage.server_cpu_s
        });

    pub const ALL: [Self; 25] = [
        Self::GRANTED,
        Self::DOUBLE,
        Self::counted("stale_holder_overlaps", "stale-holder overlaps", |run| {
            Some(run.safety.stale_holder_overlaps.clone())
        }),
        Self::counted("stale_writes", "stale writes", |run| Some(run.safety.stale_writes.clone())),
        Self::counted("stale_writes_accepted", "stale writes accepted", |run| {
            Some(run.safety.stale_writes_accepted.clone())
        }),
        Self::counted("done_twice", "work done twice", |run| run.safety.done_twice.clone()),
        Self::counted("lost", "leases lost", |run| run.leases_lost.clone()),
        Self::counted("kept_lost", "kept leases lost", Run::kept_lost_count),
        Self::RENEWAL_PEAK,
        Self {
            name: "renewal_burst",
            label: "most renewals in 100 ms",
            unit: Unit::Count,
            figure: Figure::Computed(|run| Some(run.renewals.peak_per_100ms? as f64)),
        },
        Self::counted("renewed", "renewals that succeeded", Run::renewed_count),
        Self::CONTENTION,
        Self::P50,
        Self::P90,
        Self::P99,
        Self::percentile("p999", "acquire p99.9", 0.999),
        Self::PERFECT_P99,
        Self::RATE,
        Self::RETRIES,
        Self::measured("handoff_p50", "hand-over p50", Unit::Time, |run| run.contention.handoff_us.p50),
        Self::measured("client_cpu", "processor time of nodes", Unit::Processor, |run| {
            Some(run.usage.client_cpu_s)
        }),
        Self::SERVER_CPU,
        Self::measured("grant_cpu", "busiest server, per grant", Unit::Time, Run::grant_cpu_us),
        Self::measured("primary_share", "busiest primary, of calls", Unit::Share, |run| {
            run.primary_shares().first().copied()
        }),
        Self::measured("round_trip", "round trip p50", Unit::Time, |run| run.round_trip_us),
    ];

    /// The figures that an HDR file has.
    pub fn of_files() -> Vec<Self> {
        let is_known = |metric: &Self| metric.quantile().is_some() || metric.name == Self::GRANTED.name;
        Self::ALL.into_iter().filter(is_known).collect()
    }

    /// `p95`, `p99.5`, or `p995` without the point. A command line names a few, so their texts are never freed.
    fn any_percentile(name: &str) -> Option<Self> {
        let digits =
            name.strip_prefix('p').filter(|digits| digits.starts_with(|c: char| c.is_ascii_digit()))?;
        let percent = match digits.strip_prefix("99") {
            Some(rest) if !rest.contains('.') => format!("99.{rest}"),
            _ => digits.to_owned(),
        };
        // Unlike a division, this gives exactly the quantile of `p999` for `p99.9`.
        let quantile: f64 = format!("{percent}e-2").parse().ok()?;
        let known = Self::ALL.into_iter().find(|metric| metric.quantile() == Some(quantile));
        let further = || Self::percentile(name.to_owned().leak(), format!("acquire {name}").leak(), quantile);
        known.or_else(|| (0.0 < quantile && quantile < 1.0).then(further))
    }

    /// The quantile, if this is a percentile.
    pub const fn quantile(&self) -> Option<f64> {
        if let Figure::Percentile(quantile) = self.figure { Some(quantile) } else { None }
    }

    const fn percentile(name: &'static str, label: &'static str, quantile: f64) -> Self {
        Self { name, label, unit: Unit::Time, figure: Figure::Percentile(quantile) }
    }

    const fn measured(
        name: &'static str,
        label: &'static str,
        unit: Unit,
        figure: fn(&Run) -> Option<f64>,
    ) -> Self {
        Self { name, label, unit, figure: Figure::Measured(figure) }
    }

    const fn counted(name: &'static str, label: &'static str, figure: fn(&Run) -> Option<Count>) -> Self {
        Self { name, label, unit: Unit::Share, figure: Figure::Counted(figure) }
    }

    /// Whether the machine can disturb it.
    pub(crate) const fn is_measured(&self) -> bool {
        matches!(self.figure, Figure::Percentile(_) | Figure::Measured(_))
    }

    /// The value of a measured figure in one run. `None` if it has too few samples, or the figure is not measured.
    pub(super) fn measured_in(&self, run: &Run) -> Option<f64> {
        match self.figure {
            Figure::Percentile(quantile) => run.acquire_us(quantile),
            Figure::Measured(figure) => figure(run),
            Figure::Computed(_) | Figure::Counted(_) => None,
        }
    }

    /// These figures in the order of a table's rows: safety, grants, and then the others as they are.
    pub(super) fn in_rows(metrics: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut rows = Vec::from_iter(metrics);
        rows.sort_by_key(|metric| (!metric.is_violation(), !matches!(metric.figure, Figure::Counted(_))));
        rows
    }

    /// Whether a single one is a fault of the lock, and never noise.
    pub(crate) fn must_be_zero(&self) -> bool {
        matches!(self.name, "exclusion_violations" | "stale_writes_accepted" | "done_twice")
    }

    /// Whether people think of this count in numbers rather than shares.
    pub(crate) fn is_number(&self) -> bool {
        self.is_violation() || matches!(self.name, "lost" | "kept_lost")
    }

    /// Whether this counts violations.
    pub(crate) fn is_violation(&self) -> bool {
        self.must_be_zero() || matches!(self.name, "stale_holder_overlaps" | "stale_writes")
    }

    /// Whether a comparison claims that this value differs. The others are only shown: each claim takes a share of
    /// the probability of a wrong one, and leaves less for the rest.
    pub(crate) fn is_claimed(&self) -> bool {
        CLAIMED.contains(&self.name)
    }

    /// A value with its unit.
    pub(crate) fn show(&self, value: f64) -> String {
        match self.unit {
            Unit::Time if value.is_finite() => format!("{} ms", self.number(value)),
            Unit::PerSecond => per_second(value),
            Unit::Processor => format!("{} s", self.number(value)),
            _ => self.number(value),
        }
    }

    /// A value with its unit. A time has three digits, and the unit that suits it.
    pub(crate) fn brief(&self, value: f64) -> String {
        match self.unit {
            // Only loadgen's own histograms end there.
            Unit::Time if value == LONGEST_US => format!("at least {}", time(value * 1e3)),
            Unit::Time if value.is_finite() => time(value * 1e3),
            _ => self.show(value),
        }
    }

    /// A value beside one that has the unit.
    pub fn number(&self, value: f64) -> String {
        match self.unit {
            Unit::Time => ms(Some(value)),
            Unit::PerSecond => rate(value),
            Unit::Share => percent(Some(value)),
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "saturates; never negative"
            )]
            Unit::Count => whole(value.round() as u64),
            Unit::Processor | Unit::Plain => decimal(value),
        }
    }
}

/// The values that a comparison makes claims about.
pub(super) const CLAIMED: [&str; 6] = ["p50", "p99", "rate", "retries", "client_cpu", "server_cpu"];
