// The pgview tab: what an instance and its host are doing, now or at a moment in the history.

import { chart } from "../../components/chart.js";
import { iconButton } from "../../components/icons.js";
import { empty, errorNotice, loaded, notice, segments, select, status } from "../../components/widgets.js";
import { path, queryString } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { clock, compact, dateTime, percent, rate, sentence } from "../../lib/format.js";
import { hostCard, partitionsCard, statisticsCards } from "./panels.js";
import { Player } from "./player.js";
import { processList } from "./processes.js";

const RANGES = [[5 * 60_000, "5m"], [3600_000, "1h"], [6 * 3600_000, "6h"], [24 * 3600_000, "24h"]];

const line = (label, color, field) => ({ label, color, value: (point) => point[field] });
const CHARTS = [
  {
    title: "Host CPU", format: percent, stacked: true, max: 100,
    lines: [
      line("User", "blue", "cpuUser"), line("System", "violet", "cpuSystem"),
      line("I/O wait", "amber", "cpuIowait"), line("Steal", "red", "cpuSteal"),
    ],
  },
  {
    title: "Sessions", format: compact,
    lines: [line("Blocked", "red", "blocked"), line("Active", "blue", "active"), line("Total", "gray", "connections")],
  },
  { title: "Transactions", format: compact, lines: [line("Per second", "teal", "transactions")] },
  {
    title: "Instance I/O", format: rate, binary: true,
    lines: [line("Read", "teal", "read"), line("Write", "amber", "write"), line("WAL", "violet", "wal")],
  },
];

export function pgviewTab(page, cluster) {
  const instance = page.query.instance ?? cluster.value.status.primary ?? cluster.value.instances[0]?.name;
  if (!instance) return { view: () => empty("This cluster has no instances.") };
  const player = new Player(page, instance, Date.parse(page.query.at), !page.query.instance);
  const processes = processList(page, player);

  const charts = (series) => h("div.charts", CHARTS.map((options) =>
    chart({ ...options, series, at: player.at, live: player.mode === "live", onseek: (at) => player.seek(at) })));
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

function sampleNotices({ status, problem, historyProblem }) {
  return [
    status === "unresponsive" && notice("bad", "PostgreSQL does not answer", problem && sentence(problem) + ".",
      "CPU, I/O and memory are current. Queries and locks are the last ones known."),
    status === "stopped" && notice("bad", "PostgreSQL is not running", "Move the slider back to see what came before."),
    historyProblem && notice("warn", "The history is not being saved", sentence(historyProblem)),
  ].filter(Boolean);
}

function controls(page, player, { instances, status: { primary } }) {
  const { mode, at, series } = player;
  const follows = player.follows && player.instance === primary;
  const options = [["", `Primary (${primary ?? "none"})`], ...instances.map((i) => [i.name, i.name])];
  const choose = (name) => player.setInstance(name || (primary ?? player.instance), !name);
  const { start = at, end = at } = series.value ?? {};
  const logs = path`#/clusters/${page.params.name}/logs` + queryString({ since: new Date(at - 60_000).toISOString() });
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
      "aria-label": "Moment shown", title: "Type a time to go there", value: dateTime(at), size: 19,
      onfocus: () => player.seek(at),
      onchange: ({ target }) => player.seek(Date.parse(target.value.trim().replace(" ", "T")) + 999 || at),
    }),
    h("button.live", { "aria-pressed": mode === "live", onclick: player.goLive },
      status("Live", mode === "live" && !player.sample.error ? "good" : "neutral")),
    segments("Range", RANGES, player.rangeMs, (ms) => player.setRange(ms)),
    h("a", { href: logs, title: "The logs from a minute before this moment" }, "Logs"));
}
