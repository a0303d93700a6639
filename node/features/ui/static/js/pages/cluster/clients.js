// Who connects to a cluster, and who has returned after its last change of primary.

import { plainTable, Table } from "../../components/table.js";
import { badge, card, loaded, muted, notice } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { count, dateTime, duration, number } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";

/** @type {<Row>(label: string, value: (row: Row) => string) => Column<Row>} */
const text = (label, value) => ({ label, value, cell: (row) => value(row) || muted("unnamed") });

/** @type {Column<API.Client | API.ApplicationReturn>[]} */
const APPLICATION = [
  text("Application", (c) => c.application),
  text("Role", (c) => c.role),
  text("Database", (c) => c.database),
  text("Route", (c) => c.route),
];

/** @param {API.Client} c */
export const lastSeen = (c) => (c.sessions > 0 ? "now" : dateTime(c.lastSeen));

/** @type {Column<API.Client>[]} */
const CLIENTS = [
  ...APPLICATION,
  text("Address", (c) => c.address),
  { label: "TLS", cell: (c) => (c.tls ? "yes" : "no") },
  { label: "Sessions", numeric: true, value: (c) => c.sessions, cell: (c) => number(c.sessions) },
  { label: "Last seen", value: (c) => Date.parse(c.lastSeen), cell: lastSeen },
];

/** @param {API.ApplicationReturn} application */
function outcome({ state, afterMs }) {
  if (state === "missing") return badge("Not returned", "bad");
  return badge(state === "kept" ? "Stayed connected" : `Returned after ${duration(afterMs)}`, "good");
}

/** @type {Column<API.ApplicationReturn>[]} */
const RETURNS = [
  ...APPLICATION,
  { label: "Was at", cell: (a) => a.addresses.join(", ") },
  { label: "Sessions before", numeric: true, cell: (a) => number(a.sessionsBefore) },
  { label: "Sessions now", numeric: true, cell: (a) => number(a.sessions) },
  { label: "Outcome", cell: outcome },
];

/** @param {API.ClientFailover} failover */
const failoverCard = ({ primary, durationMs, opened, applications }) =>
  card("After the last change of primary",
    muted(`${primary} took over in ${duration(durationMs)} and opened to clients at ${dateTime(opened)}`),
    plainTable(RETURNS, applications));

/**
 * Names the first of the clients that an action locks out, or nothing if there are none.
 * @param {API.Client[]} clients
 */
export const lockoutNotice = (clients = []) => clients.length > 0 &&
  notice("warn", `${count(clients.length, "recent client")} will lose access`, h("ul", clients.slice(0, 5).map((c) => h("li",
    `${c.application || "Unnamed"} as ${c.role} on ${c.database} from ${c.address}, last seen ${lastSeen(c)}`))));

/** @type {Tab} */
export function clientsTab(page) {
  const result = poll(page, 2000, () => get(page, "/clusters/{name}/clients", { name: page.params.name }));
  const table = new Table(page, CLIENTS, { empty: "No client has been seen." });
  const view = () => loaded(result, ({ clients, truncated, failover }) => [
    failover && failoverCard(failover),
    truncated && notice("info", "The list is full; the roles with the most clients have lost entries"),
    card("Clients of the last 8 days", null, table.view(table.sorted(clients))),
    h("p", muted("Sessions are sampled once a second, so short ones can be missed.")),
  ]);
  return { view };
}
