// Draws the charts of a page from the JSON in it. Without this script the page lacks nothing but its charts.
"use strict";
const charts = JSON.parse(document.getElementById("charts").textContent);
const style = getComputedStyle(document.documentElement);
const colour = (name) => style.getPropertyValue("--" + name).trim();
const colours = ["s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8"].map(colour);
const stroke = (series) => series.colour == null ? colour("ink") : colours[series.colour % colours.length];
const time = (ms) => ms == null ? "" : ms < 1 ? +(ms * 1e3).toPrecision(3) + " µs" : ms < 1e3 ? +ms.toPrecision(3) + " ms" : ms === 6e4 ? "over 60 s" : +(ms / 1e3).toPrecision(3) + " s";
const rate = (value) => value == null ? "" : +value.toPrecision(3) + "/s";
// 2 nines are 99 %.
const percentile = (nines) => nines == null ? "" : +(100 * (1 - 10 ** -nines)).toFixed(Math.max(0, Math.ceil(nines) - 1)) + " %";
// The median, and as many whole nines as have room for their labels.
function percentileTicks(plot, _axis, least, most) {
  const gap = 48 * (most - least) / (plot.width - 90), ticks = [Math.log10(2)];
  for (let nines = 1; nines <= most; nines++) if (nines - ticks.at(-1) >= gap) ticks.push(nines);
  return ticks.filter((nines) => nines >= least);
}
const kinds = {
  percentiles: { x: percentile, splits: percentileTicks, y: time, log: true, title: "latency by percentile" },
  time: { x: (s) => s + " s", y: time, log: true, title: "latency over time", lanes: true },
  rate: { x: (s) => s + " s", y: rate, log: false, title: "outcome of the acquisitions due in each second", lanes: true },
  renewals: { x: (s) => s + " s", y: rate, log: false, title: "renewals per second", lanes: true },
};

// Each kind of fault or violation has a lane above the plot, so that many short ones leave the lines readable.
const laneHeight = 34;
function drawLanes(plot, lanes) {
  const { ctx, bbox } = plot, scale = devicePixelRatio;
  ctx.save();
  ctx.font = 11 * scale + "px system-ui, sans-serif";
  ctx.textBaseline = "top";
  ctx.textAlign = "left";
  lanes.forEach(({ name, spans, bad }, at) => {
    // The name stands above the track of its marks, and a gap parts it from the track above.
    const top = bbox.top - (lanes.length - at) * laneHeight * scale;
    ctx.fillStyle = colour("ink");
    ctx.fillText(name, bbox.left, top);
    ctx.fillStyle = colour("panel");
    ctx.fillRect(bbox.left, top + 15 * scale, bbox.width, 10 * scale);
    ctx.fillStyle = colour(bad ? "bad" : "fault");
    for (const [from, to] of spans) {
      const left = Math.max(plot.valToPos(from, "x", true), bbox.left);
      const right = Math.min(plot.valToPos(to, "x", true), bbox.left + bbox.width);
      if (right >= left) ctx.fillRect(left, top + 15 * scale, Math.max(right - left, 2 * scale), 10 * scale);
    }
  });
  ctx.restore();
}

// The points between two gaps, which no line shows.
const isolated = (values) => [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);

function draw(box) {
  const data = charts[box.dataset.chart], kind = kinds[box.dataset.kind ?? box.dataset.chart];
  if (!data || !data.series.length || data.x.length < 2) return box.remove();
  const axis = { stroke: colour("muted"), grid: { stroke: colour("grid"), width: 1 }, ticks: { show: false } };
  const wide = box.clientWidth > 600, marks = kind.lanes ? data.lanes ?? charts.lanes : [], lanes = marks.length;
  box.replaceChildren();
  new uPlot({
    width: box.clientWidth,
    height: (wide ? 300 : 240) + lanes * laneHeight,
    title: box.dataset.title ?? kind.title,
    scales: { x: { time: false }, y: kind.log ? { distr: 3 } : { range: (_, low, high) => [0, Math.max(high, 1) * 1.05] } },
    axes: [
      { ...axis, space: wide ? 60 : 56, ...(kind.splits && { splits: kind.splits }), values: (_, ticks) => ticks.map(kind.x) },
      { ...axis, size: 64, values: (_, ticks) => ticks.map((tick) => tick == null ? "" : kind.y(tick)) },
    ],
    series: [
      { label: "at", value: (_, value) => value == null ? "" : kind.x(value) },
      ...data.series.map((series) => ({
        label: series.name,
        stroke: stroke(series),
        dash: series.dash?.map((length) => length * devicePixelRatio),
        width: 2,
        ...series.dots
          ? { paths: () => null, points: { show: true, size: 5, fill: stroke(series) } }
          : { points: { show: false, filter: () => isolated(series.values) } },
        value: (_, value) => kind.y(value),
      })),
    ],
    legend: {
      markers: {
        dash: (plot, at) => plot.series[at].dash ? (data.series[at - 1].dash[0] > 2 ? "dashed" : "dotted") : "solid",
        fill: (_, at) => data.series[at - 1].dots ? stroke(data.series[at - 1]) : null,
      },
    },
    padding: [lanes ? lanes * laneHeight + 6 : null, null, null, null],
    hooks: { drawClear: [(plot) => drawLanes(plot, marks)] },
  }, [data.x, ...data.series.map((series) => data.x.map((_, at) => series.values[at] ?? null))], box);
}

const boxes = [...document.querySelectorAll("[data-chart]")];
boxes.forEach(draw);
let width = innerWidth;
addEventListener("resize", () => {
  if (innerWidth !== width) boxes.forEach(draw);
  width = innerWidth;
});
