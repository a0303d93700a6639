// The parts of a sample other than its processes.

import { plainTable } from "../../components/table.js";
import { badge, card, figure, meter, muted, status } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { bytes, count, dateTime, duration, MISSING, number, percent, rate } from "../../lib/format.js";

const HOUR_MS = 3600_000;

/** @param {API.HostUsage} host */
export function hostCard(host) {
  const { name, cores, load, memory = {}, pressure = {} } = host;
  const summary =
    [cores && count(cores, "core"), `load ${load?.map((value) => value.toFixed(2)).join(" ") ?? MISSING}`];
  const stalls =
    `pressure: CPU ${percent(pressure.cpu)}, memory ${percent(pressure.memory)}, I/O ${percent(pressure.io)}`;
  const used = 1 - memory.available / memory.total;
  return card(`Host ${name}`, muted(summary.filter(Boolean).join(" · ")),
    h("div.figures.memory",
      figure("Memory", bytes(memory.total)),
      figure("Free", bytes(memory.free)),
      figure("Buffers", bytes(memory.buffers)),
      figure("Cached", bytes(memory.cached)),
      figure("Dirty", bytes(memory.dirty)),
      figure("Commit limit", bytes(memory.commitLimit)),
      figure("Committed", bytes(memory.committed))),
    h("div.usage", meter(used, used > 0.9 ? "bad" : "info"),
      muted(`${bytes(memory.available)} available · ${stalls}`)));
}

/** @param {API.Partition} partition */
function untilFull({ untilFullMs: ms }) {
  if (ms < 3 * HOUR_MS) return badge(duration(ms), ms < HOUR_MS ? "bad" : "warn");
  return duration(ms);
}

/** @param {API.Partition} partition */
function freeSpace({ free, total }) {
  const used = 1 - free / total;
  return [meter(used, used > 0.9 ? "bad" : "info"), `${bytes(free)} of ${bytes(total)}`];
}

/** @param {API.Partition[]} partitions */
export const partitionsCard = (partitions) =>
  h("section.card.partitions", plainTable([
    { label: "Partition", cell: (p) => h("strong", p.type === "wal" ? "WAL" : "Data") },
    { label: "Device", cell: (p) => p.device },
    { label: "Await", numeric: true, cell: (p) => duration(p.awaitMs) },
    { label: "Read", numeric: true, cell: (p) => rate(p.read) },
    { label: "Write", numeric: true, cell: (p) => rate(p.write) },
    { label: "Free", cell: freeSpace },
    { label: "Full in", numeric: true, cell: untilFull },
    { label: "Size", numeric: true, cell: (p) => bytes(p.size) },
    { label: "Path", class: "fill", cell: (p) => h("span.muted", { title: p.path }, p.path) },
  ], partitions ?? []));

const idsLeft = (n) => (n >= 1e7 ? `${number(n / 1e6)} million` : number(n));

/**
 * instances serve to show the names of standbys, whose connections and slots are named by incarnation.
 * @param {API.Statistics} s
 * @param {API.InstanceDetail[]} instances
 */
export function statisticsCards(s, instances) {
  if (!s) return null;
  const instanceOf = (name) => instances.find((i) => name.match(/^pgctl[._](\w{8})/)?.[1] === i.incarnation)?.name;
  /** @type {<Row>(title: string, rows: Row[], columns: Column<Row>[]) => View} */
  const list = (title, rows, columns) => rows && card(title, null, plainTable(columns, rows));
  return h("div.stack",
    card(`PostgreSQL ${s.version}`, muted(`${s.role}, started ${dateTime(s.startTime)}`), h("div.figures",
      figure("Commits per second", number(s.commits, 1)),
      figure("Rollbacks per second", number(s.rollbacks, 1)),
      figure("WAL", rate(s.wal)),
      s.role === "standby" && figure("Not yet replayed", bytes(s.replayLagBytes)),
      figure("Transactions until wraparound", idsLeft(s.xidsLeft)),
      figure("Multixacts until wraparound", idsLeft(s.multiXactsLeft)))),
    h("div.columns",
      list("Replication", s.replication, [
        { label: "Standby", cell: (r) => instanceOf(r.name) ?? r.name },
        { label: "State", cell: (r) => status(r.state, r.state === "streaming" ? "good" : "warn") },
        { label: "Sync state", cell: (r) => r.syncState },
        { label: "Lag", numeric: true, cell: (r) => bytes(r.lagBytes) },
        { label: "Delay", numeric: true, cell: (r) => duration(r.lagMs) },
      ]),
      list("Replication slots", s.slots, [
        { label: "Slot", cell: (r) => [r.name, " ", muted(instanceOf(r.name))] },
        { label: "Type", cell: (r) => r.type },
        { label: "State", cell: (r) => (r.active ? status("active", "good") : status("inactive", "neutral")) },
        { label: "WAL status", cell: (r) => r.walStatus },
        { label: "Retained", numeric: true, cell: (r) => bytes(r.retainedBytes) },
      ])),
    list("Vacuum", s.vacuums, [
      { label: "PID", cell: (v) => v.pid },
      { label: "Database", cell: (v) => v.database },
      { label: "Relation OID", cell: (v) => v.relationId },
      { label: "Phase", cell: (v) => v.phase },
      {
        label: "Blocks scanned",
        cell: (v) => [meter(v.blocksScanned / v.blocksTotal), `${number(v.blocksScanned)} of ${number(v.blocksTotal)}`],
      },
    ]),
    list("Top statements", s.statements, [
      { label: "Time per second", numeric: true, cell: (t) => duration(t.timeMs) },
      { label: "Calls per second", numeric: true, cell: (t) => number(t.calls, 1) },
      { label: "Database", cell: (t) => t.database },
      { label: "User", cell: (t) => t.user },
      { label: "Query", class: "fill", cell: (t) => h("code", { title: t.query }, t.query) },
    ]));
}
