//! The renewals of several locks over time, as SVG. Each lock has a plot, and all have one scale.

use loadgen_record::Record;
use loadgen_record::text::counted;
use maud::html;

use super::charts::renewals_per_second;
use crate::comparison::Group;
use crate::svg::{COLOURS, GRID, INK, MUTED, Scale, WIDTH};

const PLOT_HEIGHT: f64 = 130.0;
/// The room above each plot, for its name.
const HEAD: f64 = 44.0;
const TOP: f64 = 56.0;
const LEFT: f64 = 80.0;

/// The chart of these groups. `records` has those of each. `None` unless they kept leases, and renewed some.
pub(super) fn renewal_chart(groups: &[Group<'_>], records: &[Vec<&Record>]) -> Option<String> {
    if records.iter().flatten().all(|record| record.run.kept == 0) {
        return None;
    }
    let plots = groups
        .iter()
        .zip(records)
        .map(|(group, records)| (&group.name, records, renewals_per_second(records)));
    let plots: Vec<_> = plots.filter(|(.., rates)| rates.iter().any(|(_, rate)| *rate > 0.0)).collect();
    let first = *plots.first()?.1.first()?;
    let most = plots.iter().flat_map(|(.., rates)| rates).map(|(_, rate)| *rate).fold(1.0, f64::max);
    let length_s = plots
        .iter()
        .flat_map(|(.., rates)| rates)
        .map(|(seconds, _)| f64::from(seconds.end))
        .fold(1.0, f64::max);
    let x = Scale { is_logarithmic: false, values: (0.0, length_s), positions: (LEFT, WIDTH - 30.0) };
    let end = TOP + (HEAD + PLOT_HEIGHT) * plots.len() as f64;
    let (run, height) = (&first.run, end + 64.0);
    let load = format!(
        "Mean of {} of each lock. {} nodes keep {} each, with a TTL of {} s. Faults are grey.",
        counted(plots[0].1.len() as u64, "run"),
        run.nodes,
        counted(run.parameters.kept.into(), "lease"),
        run.parameters.ttl_ms as f64 / 1e3,
    );
    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox=(format!("0 0 {WIDTH} {height}")) font-family="system-ui, sans-serif" font-size="14" fill=(INK) {
            title { "Renewals per second over time" }
            rect width=(WIDTH) height=(height) fill="#ffffff" {}
            text x="20" y="30" font-size="18" font-weight="600" { "Renewals per second, from all nodes" }
            text x="20" y="52" font-size="13" fill=(MUTED) { (load) }
            @for (at, (name, records, rates)) in plots.iter().enumerate() {
                @let bottom = TOP + (HEAD + PLOT_HEIGHT) * (at + 1) as f64;
                @let y = Scale { is_logarithmic: false, values: (0.0, most), positions: (bottom, bottom - PLOT_HEIGHT) };
                @let colour = COLOURS[at % COLOURS.len()];
                text x=(LEFT) y=(bottom - PLOT_HEIGHT - 10.0) font-weight="600" fill=(colour) {
                    (name) tspan fill=(INK) font-weight="400" { ": " (counted(records.iter().map(|record| record.run.lost()).sum(), "lease")) " lost" }
                }
                @for (from_ms, to_ms) in records.iter().take(1).flat_map(|record| &record.faults).map(|fault| fault.span_ms()) {
                    @let left = x.at(from_ms / 1e3);
                    rect x=(left) y=(bottom - PLOT_HEIGHT) width=((x.at(to_ms / 1e3) - left).round().max(1.0)) height=(PLOT_HEIGHT) fill=(GRID) {}
                }
                @for tick in y.ticks() {
                    line x1=(LEFT) x2=(x.positions.1) y1=(y.at(tick)) y2=(y.at(tick)) stroke=(GRID) {}
                    text x=(LEFT - 8.0) y=(y.at(tick) + 4.0) text-anchor="end" font-size="12" fill=(MUTED) { (tick) }
                }
                @for (seconds, rate) in rates {
                    @let (left, right) = (x.at(seconds.start.into()), x.at(seconds.end.into()));
                    path d=(format!("M{left} {bottom}V{}H{right}V{bottom}", y.at(*rate))) fill=(colour) stroke="#ffffff" stroke-width="0.5" {}
                }
            }
            g fill=(MUTED) text-anchor="middle" {
                @for tick in x.ticks() { text x=(x.at(tick)) y=(end + 22.0) { (tick) " s" } }
            }
            text x="20" y=(height - 12.0) font-size="12" fill=(MUTED) {
                (run.environment.cpu.as_deref().unwrap_or("Unknown processor")) ", " (counted(run.environment.cores.into(), "core"))
                ", " (run.environment.profile) " build"
            }
        }
    };
    Some(svg.into_string() + "\n")
}
