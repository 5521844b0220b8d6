//! Writes histograms in the formats that HdrHistogram's plotters read: `.hgrm` and `.hlog`.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use hdrhistogram::Histogram;
use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};

use crate::{Error, Phase, Run, Timeline, new_histogram};

/// The number of steps per halving of the distance to 100 %, as in the Java tools.
const TICKS_PER_HALF_DISTANCE: u32 = 5;
const NS_PER_MS: f64 = 1_000_000.0;

/// Writes comments that let a file stand without its folder. `read` understands them, and other tools skip them.
///
/// `phase` is what the values without a tag measure.
pub fn write_facts(run: &Run, phase: &str, unit: &str, out: &mut impl Write) -> io::Result<()> {
    let valid = run.unusable_because().map_or_else(|| "yes".to_owned(), |because| format!("no; {because}"));
    let not_granted = run.attempted.saturating_sub(run.granted);
    writeln!(out, "#[Unit: {unit}]")?;
    writeln!(out, "#[Phase: {phase}]")?;
    writeln!(out, "#[Valid: {}]", valid.replace(char::is_control, " "))?;
    writeln!(out, "#[Acquisitions not granted: {not_granted} of {}; they have no time here]", run.attempted)
}

/// Writes the percentiles of a histogram of nanoseconds, in milliseconds.
///
/// Plotters read only lines with exactly four numbers. The last line has three, because its
/// `1/(1-Percentile)` is infinite.
pub fn write_hgrm(histogram: &Histogram<u64>, out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "{:>12} {:>14} {:>10} {:>14}\n", "Value", "Percentile", "TotalCount", "1/(1-Percentile)")?;
    let mut count: u64 = 0;
    for step in histogram.iter_quantiles(TICKS_PER_HALF_DISTANCE) {
        count = count.saturating_add(step.count_since_last_iteration());
        let value_ms = step.value_iterated_to() as f64 / NS_PER_MS;
        let quantile = step.quantile_iterated_to();
        write!(out, "{value_ms:12.3} {quantile:2.12} {count:10}")?;
        if quantile < 1.0 {
            write!(out, " {:14.2}", 1.0 / (1.0 - quantile))?;
        }
        writeln!(out)?;
    }
    let (mean_ms, deviation_ms) = (histogram.mean() / NS_PER_MS, histogram.stdev() / NS_PER_MS);
    let max_ms = histogram.max() as f64 / NS_PER_MS;
    let sub_buckets = (2 * 10_u64.pow(u32::from(histogram.sigfig()))).next_power_of_two();
    writeln!(out, "#[Mean    = {mean_ms:12.3}, StdDeviation   = {deviation_ms:12.3}]")?;
    writeln!(out, "#[Max     = {max_ms:12.3}, Total count    = {:12}]", histogram.len())?;
    writeln!(out, "#[Buckets = {:12}, SubBuckets     = {sub_buckets:12}]", histogram.buckets())
}

/// Writes one histogram per second and phase, for at least `length_s` seconds. Acquisitions have no tag, because by
/// default, readers use the lines without a tag. `facts` are the lines of [`write_facts`].
///
/// A second without samples gets an empty histogram, or a plotter would draw over an outage. Of the other phases, those
/// without any sample are left out.
pub fn write_hlog(
    timeline: &Timeline,
    started: SystemTime,
    length_s: u32,
    facts: &[u8],
    out: &mut impl Write,
) -> Result<(), Error> {
    let epoch = started.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    writeln!(out, "#[Histogram log format version 1.3]")?;
    writeln!(out, "#[BaseTime: {epoch:.3} (seconds since epoch)]")?;
    writeln!(out, "#[StartTime: {epoch:.3} (seconds since epoch)]")?;
    out.write_all(facts)?;
    writeln!(out, r#""StartTimestamp","Interval_Length","Interval_Max","Interval_Compressed_Histogram""#)?;
    let mut serializer = V2DeflateSerializer::new();
    let mut log = IntervalLogWriterBuilder::new()
        .with_max_value_divisor(NS_PER_MS)
        .begin_log_with(out, &mut serializer)?;
    let phases: BTreeSet<Phase> = timeline.totals().keys().copied().chain([Phase::Acquire]).collect();
    let (mut recorded, empty) = (timeline.seconds().peekable(), new_histogram());
    // Samples after the measured part are few, and a gap between them is no outage.
    let later = timeline.recorded_seconds().filter(|second| *second >= length_s);
    for second in (0..length_s).chain(later) {
        for &phase in &phases {
            let found = recorded.next_if(|(at, of, _)| (*at, *of) == (second, phase));
            let histogram = found.map(|(.., histogram)| histogram).transpose()?;
            let start = Duration::from_secs(u64::from(second));
            let tag = if phase == Phase::Acquire { None } else { Tag::new(phase.name()) };
            log.write_histogram(histogram.as_ref().unwrap_or(&empty), start, Duration::from_secs(1), tag)?;
        }
    }
    Ok(())
}
