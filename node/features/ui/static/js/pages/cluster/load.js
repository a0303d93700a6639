// The load history: active sessions over time, and what has changed against an earlier range.

import { ChartGroup, MARKS } from "../../components/chart.js";
import { plainTable } from "../../components/table.js";
import { card, codeBlock, dialog, empty, loaded, muted, segments, select } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { compact, dateMinute, dateTime, duration, MISSING, number, percent } from "../../lib/format.js";
import { sentence } from "../../lib/wording.js";
import { HistoryRange, historyWarnings } from "./range.js";

const DIMENSIONS = [
  ["query", "Query"], ["wait", "Wait event"], ["user", "User"], ["application", "Application"], ["database", "Database"],
];
const ROLES = [["primary", "Primary"], ["standby", "Standbys"]];
const COMPARISONS = [
  ["", "No comparison"], ["previous", "Compare with the range before"], ["1d", "Compare with the day before"],
  ["1w", "Compare with the week before"],
];
const COLORS = ["blue", "good", "amber", "violet", "teal", "red", "pink"];

const sessions = (n) => (n > 0 && n < 0.005 ? "<0.01" : number(n, 2));
/** @param {API.Usage} u */
const loadOf = (u) => Math.max(u.sessions, (u.timeMs ?? 0) / 1000); // as pgview.Usage.Load
/** @param {API.Usage} u */
const timePerCall = (u) => (u.callSampled ? "~" : "") + duration(u.calls ? u.callMs ?? 0 : null);
/** @param {API.Usage} u */
const mainWaits = (u) => u.waits?.slice(0, 2).map((w) => `${w.type} ${w.percent}%`).join(", ") ?? MISSING;
/** @param {API.Mark} mark */
const markText = ({ kind, text }) => h("span.key", { class: MARKS[kind]?.color }, sentence(text));
/** @param {API.Load} load */
const colorOf = ({ series }, name) => COLORS[series.slice(0, -1).indexOf(name)] ?? "gray";

/** @type {Tab} */
export function loadTab(page) {
  const by = () => page.query.by ?? "query";
  /** @type {HistoryRange} */
  const range = new HistoryRange(page, () => {
    const { role, compare } = page.query;
    return { by: by(), role, compare: compare === "previous" ? `${range.minutes()}m` : compare };
  });
  const group = new ChartGroup(page, range.zoom, range.zoom);

  let shownQuery;
  function show(query) {
    shownQuery = query;
    page.update();
  }

  const view = () => [
    h("div.card.toolbar",
      segments("By", DIMENSIONS, by(), (by) => range.change({ by })),
      select("Instances", ROLES, page.query.role ?? range.history.value?.role, (role) => range.change({ role })),
      select("Comparison", COMPARISONS, page.query.compare, (compare) => range.change({ compare })),
      range.controls()),
    loaded(range.history, (load) => [
      historyWarnings(load),
      group.view(load.chart, chartOptions(load)),
      loadTable(load, show),
      load.marks.length > 0 && card("Changes and backups", null, plainTable([
        { label: "Time", class: "muted", cell: (m) => dateTime(m.time) },
        { label: "What", class: "wrap", cell: markText },
      ], load.marks.toReversed())),
    ]),
    shownQuery && dialog({ title: "Query", onclose: () => show(undefined) }, codeBlock(shownQuery)),
  ];
  return { view };
}

/** @type {(load: API.Load) => import("../../components/chart.js").Options<Timed<API.LoadPoint>>} */
const chartOptions = (load) => ({
  title: "Active sessions", unit: `mean over ${duration(load.stepMs)}`, format: sessions,
  bars: true, stacked: true, minTop: 0.1,
  lines: load.series.map((name, n) => ({ label: name, color: colorOf(load, name), value: (p) => p.sessions[n] })),
  limit: { label: "Cores", value: (p) => p.cores },
  maxHeadroom: 4, // many idle cores would flatten the bars
});

/** @param {API.Load} load */
function loadTable(load, show) {
  const isQuery = load.by === "query";
  /** @param {API.Usage} u */
  const perCall = (total, u) => (u.calls ? (total ?? 0) / u.calls : null);
  /** @type {(label: string, title: string, format: (u: API.Usage) => string) => Column<API.LoadRow>} */
  const column = (label, title, format) => ({
    label, title, numeric: true,
    cell: (r) => (r.before ? [muted(format(r.before), " → "), format(r)] : format(r)),
  });
  /** @param {API.LoadRow} r */
  const name = (r) => h("span.key", { class: colorOf(load, r.name) },
    isQuery ? h("button.row-link", { onclick: () => show(r.name) }, h("code", r.name)) : r.name);
  const columns = [
    { label: DIMENSIONS.find(([by]) => by === load.by)[1], class: "fill", cell: name },
    column("Sessions", "Mean number of active sessions", (u) => sessions(loadOf(u))),
    ...(isQuery ? [
      column("Calls/s", "From pg_stat_statements", (u) => (u.calls ? compact(u.calls) : MISSING)),
      column("Time per call", "From pg_stat_statements, or with ~ from the samples if those show more", timePerCall),
      column("Rows per call", "From pg_stat_statements", (u) => compact(perCall(u.rows, u))),
      column("Waits", "What the sampled sessions waited for", mainWaits),
    ] : []),
  ];
  /** @param {API.Range} r */
  const covered = (r) => percent(Math.min((100_000 * r.seconds) / (Date.parse(r.to) - Date.parse(r.from)), 100));
  const { before } = load;
  const note = [
    `Samples cover ${covered(load)} of the range`,
    before && `, and ${covered(before)} of ${dateMinute(before.from)} to ${dateMinute(before.to)}`,
  ];
  const nothing = load.seconds ? "No session was active." : "No samples. A minute appears once it has ended.";
  return h("div.load-rows", card(load.rows[0]?.before ? "Greatest changes" : "Highest load", muted(note),
    load.rows.length ? plainTable(columns, load.rows) : empty(nothing)));
}
