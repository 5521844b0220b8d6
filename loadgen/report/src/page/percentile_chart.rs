//! The HDR percentile curves of several locks, as SVG.

use loadgen_record::text::{DOUBT, MAY_BE_OFF, counted, ms, per_second, printable};
use loadgen_record::{Record, Run};
use maud::html;

use super::charts::Curve;
use super::load_name;
use super::top::{machine, servers};
use crate::comparison::{Group, ends};
use crate::summary::measured_length;
use crate::svg::{BAD, COLOURS, GRID, INK, MUTED, Scale, WIDTH, as_time};

const PLOT_HEIGHT: f64 = 240.0;
/// The height of a line in the legend.
const LINE: f64 = 20.0;
const LEFT: f64 = 80.0;
/// The labels of the horizontal axis, by the number of nines.
const PERCENTILES: [(f64, &str); 7] = [
    (std::f64::consts::LOG10_2, "p50"),
    (1.0, "p90"),
    (2.0, "p99"),
    (3.0, "p99.9"),
    (4.0, "p99.99"),
    (5.0, "p99.999"),
    (6.0, "p99.9999"),
];

/// The chart of these groups, which had the same load. `records` has those of each. `None` if no curve has a point.
pub(crate) fn percentile_chart(groups: &[Group<'_>], records: &[Vec<&Record>]) -> Option<String> {
    let curves = groups.iter().zip(records).enumerate();
    let curves: Vec<Curve> =
        curves.map(|(at, (group, records))| Curve::of_group(at, group, records)).collect();
    let (nines, times_us): (Vec<f64>, Vec<f64>) = curves.iter().flat_map(Curve::points).unzip();
    let nines_max = nines.into_iter().reduce(f64::max)?;
    let (fastest_us, slowest_us) = ends(&times_us);
    let run = *groups.first()?.runs.first()?;
    let top = 76.0 + LINE * groups.len() as f64;
    let (bottom, height) = (top + PLOT_HEIGHT, top + PLOT_HEIGHT + 56.0);
    let x = Scale { is_logarithmic: false, values: (0.0, nines_max), positions: (LEFT, WIDTH - 40.0) };
    // These margins span a factor of 2.5, so the axis always has a label.
    let y = Scale {
        is_logarithmic: true,
        values: (fastest_us / 2.0, slowest_us * 1.25),
        positions: (bottom, top),
    };
    let heading = "Time to acquire a lease, by percentile";
    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox=(format!("0 0 {WIDTH} {height}")) font-family="system-ui, sans-serif" font-size="14" fill=(INK) {
            title { (heading) }
            rect width=(WIDTH) height=(height) fill="#ffffff" {}
            text x="20" y="30" font-size="18" font-weight="600" { (heading) }
            text x="20" y="52" font-size="13" fill=(MUTED) { (load(run)) }
            @if curves.iter().any(Curve::may_be_off) {
                text x=(WIDTH - 20.0) y="30" text-anchor="end" font-size="13" fill=(MUTED) { (DOUBT) " " (MAY_BE_OFF) }
            }
            @for us in y.ticks() {
                line x1=(LEFT) x2=(x.positions.1) y1=(y.at(us)) y2=(y.at(us)) stroke=(GRID) {}
                text x=(LEFT - 8.0) y=(y.at(us) + 4.0) text-anchor="end" font-size="12" fill=(MUTED) { (as_time(us)) }
            }
            @for (nines, label) in PERCENTILES.into_iter().filter(|(nines, _)| *nines <= nines_max) {
                line x1=(x.at(nines)) x2=(x.at(nines)) y1=(top) y2=(bottom) stroke=(GRID) {}
                text x=(x.at(nines)) y=(bottom + 20.0) text-anchor="middle" fill=(MUTED) { (label) }
            }
            @for (at, (curve, group)) in curves.iter().zip(groups).enumerate() {
                @let row = 74.0 + LINE * at as f64;
                @let points: Vec<String> = curve.points().map(|(nines, us)| format!("{},{}", x.at(nines), y.at(us))).collect();
                g fill="none" stroke=(COLOURS[at % COLOURS.len()]) stroke-width="2.5" stroke-dasharray=[curve.may_be_off().then_some("8 5")] {
                    line x1="20" x2="54" y1=(row) y2=(row) {}
                    polyline points=(points.join(" ")) stroke-linejoin="round" {}
                }
                text x="62" y=(row + 5.0) {
                    tspan font-weight="600" { (curve.name) }
                    @if let Some(us) = group.runs[0].parameters.poll_us { ", polls every " (as_time(us as f64)) }
                    @if let Some(us) = curve.at_us(0.99).filter(|us| us.is_finite()) { ": p99 " (ms(Some(us))) " ms" }
                    @if group.is_unsafe() { tspan fill=(BAD) { " ✗ not safe" } }
                }
            }
            text x="20" y=(height - 10.0) font-size="12" fill=(MUTED) {
                "Median of " (counted(groups[0].runs.len() as u64, "run")) " of " (measured_length(run)) ". "
                (machine(run)) ", " (servers(run)) ", " (run.environment.profile) " build"
            }
        }
    };
    Some(svg.into_string() + "\n")
}

fn load(run: &Run) -> String {
    format!(
        "{}, {}: {} on {}, held for {}",
        counted(run.nodes.into(), "node"),
        printable(&load_name(run)),
        per_second(run.parameters.rate_per_s),
        counted(run.parameters.keys.into(), "name"),
        as_time(run.parameters.hold_us as f64),
    )
}
