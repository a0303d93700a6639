// The charts of the overview.

import { ChartGroup } from "../../components/chart.js";
import { loaded, muted } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { bytes, compact, number } from "../../lib/format.js";
import { HistoryRange, historyWarnings } from "./range.js";

/** @type {import("../../components/chart.js").Options<Timed<API.LoadPoint>>[]} */
const CHARTS = [
  {
    title: "Transactions", unit: "per second", format: compact, minTop: 10,
    lines: [{ label: "Commits and rollbacks", color: "teal", value: (p) => p.transactions }],
  },
  {
    title: "Connections", unit: "peak", format: number, minTop: 5,
    lines: [{ label: "Open", color: "blue", value: (p) => p.connections }],
    limit: { label: "max_connections", value: (p) => p.maxConnections },
  },
  {
    title: "Disk", unit: "peak", format: bytes, binary: true, minTop: 2 ** 20,
    lines: [{ label: "Used", color: "violet", value: (p) => p.diskUsedBytes }],
    limit: { label: "Size", value: (p) => p.diskSizeBytes },
  },
  {
    title: "Replication lag", unit: "peak", format: bytes, binary: true, minTop: 2 ** 20,
    lines: [{ label: "Slowest connected standby", color: "good", value: (p) => p.lagBytes }],
  },
];

/** Returns a view of the transactions, connections, disk and lag of the page's cluster over time. */
export function vitalCharts(page) {
  const range = new HistoryRange(page, () => ({ by: "database" })); // which has the smallest response
  const group = new ChartGroup(page, range.zoom);
  const charts = (load) => [
    historyWarnings(load),
    h("div.charts", CHARTS.map((options) => group.view(load.chart, options))),
  ];
  return () => {
    const { role, seconds } = range.history.value ?? {};
    return h("section.stack.vitals", { key: "vitals" },
      h("header",
        h("h2", role === "standby" ? "The standbys over time" : "The primary over time"),
        seconds === 0 && muted("A minute appears once it has ended."),
        range.controls()),
      loaded(range.history, charts));
  };
}
