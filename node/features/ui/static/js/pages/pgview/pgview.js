// The pgview tab: what an instance and its host are doing, now or at a moment in the history.

import { ChartGroup } from "../../components/chart.js";
import { iconButton } from "../../components/icons.js";
import { empty, errorNotice, loaded, notice, segments, select, status } from "../../components/widgets.js";
import { path, queryString } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { clock, compact, dateTime, localDateTime, percent, rate, zone } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { fullSentence, sentence } from "../../lib/wording.js";
import { hostCard, partitionsCard, statisticsCards } from "./panels.js";
import { Player } from "./player.js";
import { processList } from "./processes.js";

/** @type {[ms: number, label: string][]} */
const RANGES = [[5 * 60_000, "5m"], [3600_000, "1h"], [6 * 3600_000, "6h"], [24 * 3600_000, "24h"]];
const OUTAGES = { unresponsive: "PostgreSQL does not answer", stopped: "PostgreSQL is not running" };

/** @param {keyof API.Point} field */
const line = (label, color, field) => ({ label, color, value: (point) => point[field] });
const CHARTS = [
  {
    title: "Host CPU", unit: "of all cores", format: percent, stacked: true, minTop: 100, maxTop: 100,
    lines: [
      line("User", "blue", "cpuUser"), line("System", "violet", "cpuSystem"),
      line("I/O wait", "amber", "cpuIowait"), line("Steal", "pink", "cpuSteal"),
    ],
  },
  {
    title: "Sessions", unit: "peak", format: compact, minTop: 5,
    lines: [
      line("Blocked", "amber", "blocked"), line("Active", "blue", "active"), line("Total", "teal", "connections"),
    ],
  },
  {
    title: "Transactions", unit: "per second", format: compact, minTop: 10,
    lines: [line("Commits and rollbacks", "teal", "transactions")],
  },
  {
    title: "Instance I/O", unit: "per second", format: rate, binary: true, minTop: 2 ** 20,
    lines: [line("Read", "teal", "read"), line("Write", "amber", "write"), line("WAL", "violet", "wal")],
  },
];

/** @type {Tab} */
export function pgviewTab(page, cluster) {
  const instance = page.query.instance ?? cluster.value.status.primary ?? cluster.value.instances[0]?.name;
  if (!instance) return { view: () => empty("This cluster has no instances.") };
  const player = new Player(page, instance, Date.parse(page.query.at), !page.query.instance);
  const processes = processList(page, player);

  const group = new ChartGroup(page, (from, to) => player.zoom(from, to), (at) => player.seek(at));
  // The load history has the marks, which belong to the whole cluster. A week is read by the hour, and so costs little.
  const marks = poll(page, 30_000, async () => {
    const load = await get(page, "/clusters/{name}/load", { name: page.params.name, from: "7d", by: "database" });
    return load.marks.map((mark) => ({ ...mark, time: Date.parse(mark.time) }));
  });

  function charts(history) {
    const series = chartSeries(history, marks.value ?? []);
    const moment = player.mode === "live" ? undefined : player.at;
    return h("div.charts", CHARTS.map((options) => group.view(series, { ...options, moment })));
  }
  /** @param {Player["sample"]["value"]} sample */
  const details = (sample) => sample.isGap ? h("div.card", empty(`There is no sample for ${dateTime(player.at)}.`)) : [
    h("div.columns", hostCard(sample.host), partitionsCard(sample.partitions)),
    processes.view(sample),
    statisticsCards(sample.postgres, cluster.value.instances),
  ];
  function view() {
    player.followPrimary(cluster.value.status.primary);
    return [
      controls(page, player, cluster.value),
      h("div.stack", sampleNotices(player.sample.value ?? {})),
      processes.locks((!player.sample.isOld && player.sample.value) || {}),
      !player.sample.error && errorNotice(player.series.error),
      player.series.value && charts(player.series.value),
      loaded(player.sample, details),
      processes.dialog(),
    ];
  }
  const keys = {
    " ": player.playOrPause,
    ArrowLeft: (event) => player.step(event.shiftKey ? -10 : -1),
    ArrowRight: (event) => player.step(event.shiftKey ? 10 : 1),
    l: player.goLive,
    n: processes.toggleNonBackends,
  };
  return { view, keys };
}

/**
 * @param {Player["series"]["value"]} series
 * @param {Timed<API.Mark>[]} marks
 */
const chartSeries = ({ start, end, stepMs, points }, marks) => ({
  from: start,
  to: end,
  stepMs,
  minGapMs: Math.max(1.5 * stepMs, 2500), // samples are not evenly spaced
  points: points.map((point) => ({ ...point, time: Date.parse(point.time), outage: OUTAGES[point.status] })),
  marks: marks.filter((mark) => start <= mark.time && mark.time <= end),
});

/** @param {Partial<API.Sample>} sample */
function sampleNotices({ status, problem, historyProblem }) {
  return [
    status === "unresponsive" && notice("bad", OUTAGES.unresponsive, problem && fullSentence(problem),
      "CPU, I/O and memory are current. Queries and locks are the last ones known."),
    status === "stopped" && notice("bad", OUTAGES.stopped, "Move the slider back to see what came before."),
    historyProblem && notice("warn", "The history is not being saved", sentence(historyProblem)),
  ].filter(Boolean);
}

/**
 * @param {Page} page
 * @param {Player} player
 * @param {Detail} detail
 */
function controls(page, player, { instances, status: { primary } }) {
  const { mode, at, series } = player;
  const follows = player.follows && player.instance === primary;
  const options = [["", `Primary (${primary ?? "none"})`], ...instances.map((i) => [i.name, i.name])];
  const choose = (name) => player.setInstance(name || (primary ?? player.instance), !name);
  const { start = at, end = at } = series.value ?? {};
  const logs = path`#/clusters/${page.params.name}/logs` + queryString({ since: new Date(at - 60_000).toISOString() });
  const [wider] = RANGES.find(([ms]) => ms >= player.rangeMs) ?? [];
  return h("div.card.player",
    select("Instance", options, follows ? "" : player.instance, choose),
    h("div.buttons",
      iconButton("back", "One second back", () => player.step(-1)),
      iconButton(mode === "paused" ? "play" : "pause", mode === "paused" ? "Play" : "Pause", player.playOrPause),
      iconButton("forward", "One second forward", () => player.step(1), { disabled: mode === "live" })),
    h("span.muted", clock(start)),
    h("input", {
      type: "range", "aria-label": "Time", "aria-valuetext": dateTime(at), step: "any", min: start, max: end,
      value: mode === "live" ? end : at, oninput: (event) => player.seek(event.target.valueAsNumber),
    }),
    h("input.moment", {
      "aria-label": "Moment shown", title: "Type a time to go there", value: localDateTime(at), size: 19,
      onfocus: () => player.seek(at),
      onchange: ({ target }) => player.seek(Date.parse(String(target.value).trim().replace(" ", "T")) + 999 || at),
    }),
    h("span.muted", zone(at)),
    h("button.live", { "aria-pressed": mode === "live", onclick: player.goLive },
      status("Live", mode === "live" && !player.sample.error ? "good" : "neutral")),
    wider > player.rangeMs && h("button", { onclick: () => player.setRange(wider) }, "Zoom out"),
    segments("Range", RANGES, player.rangeMs, (ms) => player.setRange(ms)),
    h("a", { href: logs, title: "The logs from a minute before this moment" }, "Logs"));
}
