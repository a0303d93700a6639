import { h } from "../lib/dom.js";
import { clock } from "../lib/format.js";

const WIDTH = 1000; // of the coordinate system, which is stretched to the element
const HEIGHT = 100;

/**
 * Draws a series as loaded by Player. lines are {label, color, value(point)}. The legend shows the values at the time
 * `at`, which is marked unless live is set. Missing values and periods without samples are left blank, and
 * periods in which PostgreSQL was stopped or unresponsive are shaded.
 */
export function chart({ title, series, lines, format, stacked = false, max = null, binary = false, at, live, onseek }) {
  const { start: from, end: to } = series;
  const x = (time) => ((time - from) / (to - from)) * WIDTH;
  const times = series.points.map((point) => Date.parse(point.time));
  const maxGap = Math.max(2.5 * series.stepMs, 3500);

  let floor = times.map(() => 0);
  const layers = lines.map((line) => {
    const layer = series.points.map((point, i) => {
      const value = line.value(point);
      return value == null ? null : { time: times[i], low: floor[i], high: floor[i] + value };
    });
    if (stacked) floor = layer.map((p, i) => p?.high ?? floor[i]);
    return layer.filter(Boolean);
  });
  const top = max ?? roundUp(Math.max(...layers.flat().map((p) => p.high), 1), binary);
  const xy = (time, value) => `${x(time).toFixed(1)} ${(HEIGHT - (value / top) * HEIGHT).toFixed(1)}`;
  const outline = (run) => "M" + run.map((p) => xy(p.time, p.high)).join("L");
  const area = (run) => outline(run) + "L" + run.map((p) => xy(p.time, p.low)).reverse().join("L") + "Z";

  const band = (time) => `M${x(time)} 0H${x(Math.min(time + series.stepMs, to))}V${HEIGHT}H${x(time)}Z`;
  const outages = times.filter((_, i) => series.points[i].status !== "running").map(band);

  const index = times.findLastIndex((time) => time <= at);
  const shown = at - times[index] <= maxGap ? series.points[index] : {};
  const seek = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    if (event.buttons === 1) onseek(from + ((event.clientX - box.left) / box.width) * (to - from));
  };
  return h("section.card.chart",
    h("header", h("h2", title), h("span.muted", `max ${format(top)}`)),
    h("svg", {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": title,
      onpointerdown: seek, onpointermove: seek,
    },
      h("path.grid", { d: [0, 0.5, 1].map((f) => `M0 ${f * HEIGHT}H${WIDTH}`).join("") }),
      h("path.outage", { d: outages.join("") }),
      layers.map((layer, i) => {
        const runs = split(layer, maxGap);
        return h("g", { class: lines[i].color },
          h("path.area", { d: runs.map(area).join("") }), h("path.line", { d: runs.map(outline).join("") }));
      }).reverse(),
      !live && h("path.cursor", { d: `M${x(at).toFixed(1)} 0V${HEIGHT}` })),
    h("div.axis", h("span", clock(from)), h("span", clock(to))),
    h("div.legend", lines.map((line) =>
      h("span", { class: line.color }, line.label, " ", h("b", format(line.value(shown)))))));
}

// Returns the next of 1, 2, 5, 10, 20, …; in binary units such as MB if binary is set.
export function roundUp(value, binary) {
  const unit = binary ? 1024 ** Math.floor(Math.log2(value) / 10) : 1;
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= value);
}

// Splits points into runs without gaps.
function split(points, maxGap) {
  const runs = [];
  points.forEach((point, i) => {
    if (i === 0 || point.time - points[i - 1].time > maxGap) runs.push([]);
    runs.at(-1).push(point);
  });
  return runs;
}
