// Graphs of the recent past. The plot is stretched to its card, so its labels are HTML.

import { clock, compact, duration, rate } from "../lib/format.js";
import { GAP_MS, HISTORY_MS } from "../lib/samples.js";
import { h, svg } from "./dom.js";
import { card } from "./parts.js";

/** The plot shows this much time at first, and more as the history grows. */
const SPAN_MIN_MS = 30_000;

/** A round top for the axis, whose half is round as well. */
function axisTop(largest) {
  const power = 10 ** Math.floor(Math.log10(Math.max(largest, 1)));
  return power * [1, 2, 3, 4, 6, 8, 10, 20].find((step) => step * power >= largest * 1.05);
}

/** The runs of points that have a value and no gap between them. */
function runs(points, key) {
  const result = [];
  let previous = null;
  for (const point of points.filter((one) => one[key] !== null)) {
    const continues = previous && point.time - previous.time <= Math.max(previous.gapMs, point.gapMs);
    if (continues) result.at(-1).push(point);
    else result.push([point]);
    previous = point;
  }
  return result;
}

function curves(points, { key }, x, y) {
  const lines = runs(points, key).map((run) => {
    const line = `M${run.map((point) => `${x(point.time)} ${y(point[key])}`).join("L")}`;
    return { line, area: `${line}V100H${x(run[0].time)}Z` };
  });
  return svg(
    "g",
    { class: key },
    svg("path", { class: "area", d: lines.map(({ area }) => area).join("") }),
    svg("path", { class: "line", d: lines.map(({ line }) => line).join("") }),
  );
}

/** A strip for each point, which tells its values to the pointer. */
function readouts(points, series, x) {
  return points.map((point, index) => {
    const values = series
      .filter(({ key }) => point[key] != null)
      .map(({ key, label }) => `${label}: ${rate(point[key])}`);
    const left = x((points[index - 1] ?? point).time);
    return svg(
      "rect",
      { x: left, width: Math.max(x(point.time) - left, 0), height: 100 },
      svg("title", {}, [clock(point.time), ...values].join("\n")),
    );
  });
}

function chart({ title, samples, series, elections }) {
  const { points } = samples;
  const last = points.at(-1)?.time ?? 0;
  const now = Date.now() - last > GAP_MS ? Date.now() : last;
  const span = Math.min(Math.max(now - (points[0]?.time ?? now), SPAN_MIN_MS), HISTORY_MS);
  const top = axisTop(
    Math.max(1, ...points.flatMap((point) => series.map(({ key }) => point[key] ?? 0))),
  );
  const x = (time) => Number((100 - ((now - time) / span) * 100).toFixed(2));
  const y = (value) => Number((100 - (value / top) * 100).toFixed(2));

  const legend = series.map(({ key, label }) => h("span", { class: `legend ${key}` }, label));
  const mark = ({ time, leader }) =>
    h(
      "div",
      {
        class: x(time) > 80 ? "mark recent" : "mark",
        style: { left: `${Math.min(x(time), 100)}%` },
      },
      h("span", {}, `node ${leader} leads`),
    );
  const frame = {
    viewBox: "0 0 100 100",
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": `Graph: ${title}`,
  };
  return card(
    { title, aside: legend },
    h(
      "div",
      { class: "chart" },
      h(
        "div",
        { class: "y-axis" },
        [top, top / 2, 0].map((value) => h("span", {}, compact(value))),
      ),
      h(
        "div",
        { class: "plot" },
        svg(
          "svg",
          frame,
          svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
          series.map((one) => curves(points, one, x, y)),
          readouts(points, series, x),
        ),
        elections.filter(({ time }) => x(time) > 0).map(mark),
      ),
      h(
        "div",
        { class: "x-axis" },
        h("span", {}, `${span < 120_000 ? `${Math.round(span / 1000)} s` : duration(span)} ago`),
        h("span", {}, "now"),
      ),
    ),
  );
}

/** The graphs of rates and backlog, side by side. */
export function trafficCharts(samples, elections) {
  const rates = [
    { key: "accepted", label: "Published" },
    { key: "acked", label: "Acknowledged" },
  ];
  const backlog = [{ key: "pending", label: "Pending events" }];
  return h(
    "div",
    { class: "columns" },
    chart({ title: "Events per second", samples, series: rates, elections }),
    chart({ title: "Backlog", samples, series: backlog, elections }),
  );
}

/** The latest rate of a series, for a headline figure. */
export function latestRate(samples, key) {
  const value = samples.latest(key);
  return value === null ? "–" : [rate(value), h("small", {}, "/s")];
}
