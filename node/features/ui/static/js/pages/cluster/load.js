// The load history: active sessions over time, and what has changed against an earlier range.

import { roundUp } from "../../components/chart.js";
import { plainTable } from "../../components/table.js";
import { card, codeBlock, dialog, empty, loaded, muted, notice, segments, select } from "../../components/widgets.js";
import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { compact, dateTime, duration, MISSING, number, percent, sentence } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";

const RANGES = ["15m", "1h", "6h", "1d", "7d", "30d"].map((range) => [range, range]);
const DIMENSIONS = [
  ["query", "Query"], ["wait", "Wait event"], ["user", "User"], ["application", "Application"], ["database", "Database"],
];
const COMPARISONS = [
  ["", "No comparison"], ["previous", "Compare with the range before"], ["1d", "Compare with the day before"],
  ["1w", "Compare with the week before"],
];
const MARK_TONES = { manifest: "violet", primary: "red", backup: "gray" };
const COLORS = ["blue", "good", "amber", "violet", "teal", "red", "pink"];
const WIDTH = 1000;
const HEIGHT = 100;
const MINUTE = 60_000;
const UNITS = { m: MINUTE, h: 60 * MINUTE, d: 1440 * MINUTE };

const minute = (time) => dateTime(time).slice(0, -3);
const sessions = (n) => (n > 0 && n < 0.005 ? "<0.01" : number(n, 2));
const sum = (values) => values.reduce((a, b) => a + b, 0);
const loadOf = (u) => Math.max(u.sessions, (u.timeMs ?? 0) / 1000); // as pgview.Usage.Load
const colorOf = ({ series }, name) => COLORS[series.slice(0, -1).indexOf(name)] ?? "gray";

export function loadTab(page) {
  const from = () => page.query.from ?? "1h";
  const by = () => page.query.by ?? "query";
  function minutesInRange() {
    const { to } = page.query;
    return Math.round((to ? Date.parse(to) - Date.parse(from()) : parseInt(from()) * UNITS[from().at(-1)]) / MINUTE);
  }
  const history = poll(page, 30_000, () => {
    const { to, role, compare } = page.query;
    return get(page, path`/clusters/${page.params.name}/load`,
      { from: from(), to, by: by(), role, compare: compare === "previous" ? `${minutesInRange()}m` : compare });
  });
  function change(query) {
    page.setQuery(query);
    history.refresh();
  }
  const state = {
    drag: undefined, // [time, time]
    hover: undefined, // a time
    shown: undefined, // the name of a query
  };
  function set(changes) {
    Object.assign(state, changes);
    page.update();
  }
  const zoom = (start, end) => change({ from: new Date(start).toISOString(), to: new Date(end).toISOString() });
  const view = () => [
    h("div.card.toolbar",
      segments("Range", RANGES, from(), (from) => change({ from, to: undefined })),
      segments("By", DIMENSIONS, by(), (by) => change({ by })),
      select("Instances", [["primary", "Primary"], ["standby", "Standbys"]], page.query.role ?? history.value?.role,
        (role) => change({ role })),
      select("Comparison", COMPARISONS, page.query.compare, (compare) => change({ compare }))),
    loaded(history, (load) => [
      h("div.stack", load.problems?.map((problem) => notice("warn", sentence(problem)))),
      loadChart(load, state, set, zoom),
      loadTable(load, (shown) => set({ shown })),
      load.marks.length > 0 && card("Changes and backups", null, plainTable([
        { label: "Time", class: "muted", cell: (m) => dateTime(m.time) },
        { label: "What", class: "wrap", cell: (m) => h("span.key", { class: MARK_TONES[m.kind] }, sentence(m.text)) },
      ], load.marks.toReversed())),
    ]),
    state.shown && dialog({ title: "Query", onclose: () => set({ shown: undefined }) }, codeBlock(state.shown)),
  ];
  return { view };
}

// Each step is a bar, so that a step without samples shows as a gap.
function loadChart(load, { drag, hover }, set, zoom) {
  const from = Date.parse(load.from);
  const to = Date.parse(load.to);
  const points = load.points.map((p) => ({ ...p, time: Date.parse(p.time), total: sum(p.sessions) }));
  const cores = Math.max(...points.map((p) => p.cores), 0);
  const peak = Math.max(...points.map((p) => p.total), 0.1);
  const top = roundUp(cores <= 4 * peak ? Math.max(peak, cores) : peak); // many idle cores would flatten the bars
  const x = (time) => (((Math.min(time, to) - from) / (to - from)) * WIDTH).toFixed(1);
  const y = (value) => (HEIGHT - (value / top) * HEIGHT).toFixed(2);
  const box = (start, end, low, high) => `M${x(start)} ${y(low)}H${x(end)}V${y(high)}H${x(start)}Z`;
  const bar = (p, n) => box(p.time, p.time + load.stepMs, sum(p.sessions.slice(0, n)), sum(p.sessions.slice(0, n + 1)));
  const gaps = [...points, { time: to }].map((p, i) => [i ? points[i - 1].time + load.stepMs : from, p.time])
    .filter(([start, end]) => start < end);
  function stepAt({ clientX, currentTarget }) {
    const { left, width } = currentTarget.getBoundingClientRect();
    const fraction = Math.min(Math.max((clientX - left) / width, 0), 0.9999);
    return from + Math.floor((fraction * (to - from)) / load.stepMs) * load.stepMs;
  }
  const selection = drag && [Math.min(...drag), Math.max(...drag) + load.stepMs];
  const handlers = {
    onpointerdown(event) {
      event.currentTarget.setPointerCapture(event.pointerId);
      set({ drag: [stepAt(event), stepAt(event)] });
    },
    onpointermove: (event) => set({ hover: stepAt(event), drag: drag && [drag[0], stepAt(event)] }),
    onpointerleave: () => set({ hover: undefined }),
    onpointercancel: () => set({ drag: undefined }),
    onpointerup(event) {
      if (drag) zoom(Math.min(drag[0], stepAt(event)), Math.max(drag[0], stepAt(event)) + load.stepMs);
      set({ drag: undefined });
    },
  };
  const hovered = points.find((p) => p.time === hover);
  return h("section.card.chart.load",
    h("header", h("h2", "Active sessions"),
      muted(hovered ? `${minute(hover)}: ${sessions(hovered.total)}` : "Drag to select a range",
        ` · scale to ${sessions(top)}`, cores > 0 && ` · ${cores} cores`)),
    h("svg", {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": "Active sessions",
      ...handlers,
    },
      h("path.gap", { d: gaps.map(([start, end]) => box(start, end, 0, top)).join("") }, h("title", "No samples")),
      h("path.grid", { d: [0, 0.5, 1].map((f) => `M0 ${f * HEIGHT}H${WIDTH}`).join("") }),
      load.series.map((name, n) =>
        h("path.bars", { class: colorOf(load, name), d: points.filter((p) => p.sessions[n]).map((p) => bar(p, n)).join("") })),
      h("path.cursor", {
        d: points.filter((p) => p.cores <= top).map((p) => `M${x(p.time)} ${y(p.cores)}H${x(p.time + load.stepMs)}`).join(""),
      }, h("title", "Cores")),
      load.marks.map((m) => h("path.mark", { class: MARK_TONES[m.kind], d: `M${x(Date.parse(m.time))} 0V${HEIGHT}` },
        h("title", `${dateTime(m.time)}: ${m.text}`))),
      selection && h("path.selection", { d: box(...selection, 0, top) })),
    h("div.axis", h("span", minute(from)), h("span", minute(to))));
}

function loadTable(load, show) {
  const isQuery = load.by === "query";
  const perCall = (total, u) => (u.calls ? (total ?? 0) / u.calls : null);
  const column = (label, title, format) => ({
    label, title, numeric: true,
    cell: (r) => (r.before ? [muted(format(r.before), " → "), format(r)] : format(r)),
  });
  const name = (r) => h("span.key", { class: colorOf(load, r.name) },
    isQuery ? h("button.row-link", { onclick: () => show(r.name) }, h("code", r.name)) : r.name);
  const columns = [
    { label: DIMENSIONS.find(([by]) => by === load.by)[1], class: "fill", cell: name },
    column("Sessions", "Mean number of active sessions", (u) => sessions(loadOf(u))),
    ...(isQuery ? [
      column("Calls/s", "From pg_stat_statements", (u) => (u.calls ? compact(u.calls) : MISSING)),
      column("Time per call", "From pg_stat_statements", (u) => duration(perCall(u.timeMs, u))),
      column("Rows per call", "From pg_stat_statements", (u) => compact(perCall(u.rows, u))),
    ] : []),
  ];
  const covered = (r) => percent(Math.min((100_000 * r.seconds) / (Date.parse(r.to) - Date.parse(r.from)), 100));
  const { before } = load;
  const note = [
    `Samples cover ${covered(load)} of the range`,
    before && `, and ${covered(before)} of ${minute(before.from)} to ${minute(before.to)}`,
  ];
  const nothing = load.seconds ? "No session was active." : "No samples. A minute appears once it has ended.";
  return h("div.load-rows", card(load.rows[0]?.before ? "Greatest changes" : "Highest load", muted(note),
    load.rows.length ? plainTable(columns, load.rows) : empty(nothing)));
}
