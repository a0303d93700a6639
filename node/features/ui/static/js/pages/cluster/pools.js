// The clients and server connections of a cluster's poolers.

import { Table } from "../../components/table.js";
import { badge, card, errorNotice, meter } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { duration, number } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";

/** @type {Column<API.PoolUse & {host: string, service: string}>[]} */
const POOLS = [
  { label: "Pooler", value: (p) => `${p.service} on ${p.host}` },
  { label: "Database", class: "names", value: (p) => p.database },
  { label: "Role", class: "names", value: (p) => p.role },
  { label: "Clients", numeric: true, value: (p) => p.clients, cell: (p) => number(p.clients) },
  {
    label: "Waiting", numeric: true, value: (p) => p.waiting,
    cell: (p) => h("span", { class: p.waiting > 0 ? "heavy" : "zero" }, number(p.waiting)),
  },
  {
    label: "Longest wait", numeric: true, value: (p) => p.longestWaitMs,
    cell: (p) => duration(p.waiting > 0 ? p.longestWaitMs : null),
  },
  {
    label: "Busy connections", title: "Connections to PostgreSQL that serve a client, and their limit",
    value: (p) => p.busy,
    cell: (p) => [meter(Math.min(p.busy / p.size, 1), p.busy < p.size ? "info" : "warn"), `${p.busy} of ${p.size}`],
  },
  { label: "Idle", numeric: true, value: (p) => p.idle, cell: (p) => number(p.idle) },
];

/** @param {API.PoolerUse} p */
const remark = (p) =>
  (p.answers ? p.paused && badge(`Paused on ${p.host}`, "info") : badge(`No answer on ${p.host}`, "warn"));

/**
 * Returns a view that is empty while the cluster has no pooler.
 * @param {Page} page
 * @param {Resource<Detail>} cluster
 */
export function poolsCard(page, cluster) {
  const hasPooler = () => Boolean(cluster.value.cluster.spec.pooler);
  const { name } = page.params;
  const result = poll(page, 2000, () => (hasPooler() ? get(page, "/clusters/{name}/poolers", { name }) : undefined));
  const table = new Table(page, POOLS, { sortBy: "Waiting", empty: "No client has used a pooler." });
  return () => {
    const poolers = result.value?.poolers ?? [];
    const rows = poolers.flatMap(({ pools = [], host, service }) => pools.map((pool) => ({ ...pool, host, service })));
    return hasPooler() && card("Pools", poolers.map(remark), errorNotice(result.error) || table.view(table.sorted(rows)));
  };
}
