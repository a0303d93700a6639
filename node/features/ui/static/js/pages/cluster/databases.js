// The databases and roles that the primary has.

import { Table } from "../../components/table.js";
import { badge, card, loaded, muted, notice } from "../../components/widgets.js";
import { may } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, count, dateTime, duration, number } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { lastSeen } from "./clients.js";
import { connectCard } from "./connect.js";
import { addDatabase, addExtension, addRole, removeDatabase, removeExtension, removeRole } from "./declare.js";
import { rotate } from "./rotate.js";

/** @typedef {Parameters<Tab>[2]} Actions */

/** @type {Partial<Record<API.RoleInfo["source"], string>>} */
const SOURCES = { team: "Team", infrastructure: "Infrastructure", "built-in": "Built in", sql: "Made by SQL" };

/** @param {{name: string, source: API.RoleInfo["source"]}} object */
const named = ({ name, source }) =>
  [h("strong", name), source !== "manifest" && badge(SOURCES[source], source === "sql" ? "warn" : "neutral")];

/** @param {View[]} items */
const lines = (items = []) => (items.length > 0 ? items.map((item) => h("div", item)) : null);

/** @type {(name: string, access: API.RoleAccess) => View} */
const accessLine = (name, { level, partial }) => [name, " ", muted(level, partial && " on some tables")];

/** @type {(actions: Actions, label: string, object: string, action: Action<any>) => View} */
const rowButton = (actions, label, object, action) =>
  may("operator") && actions.button(label, action, { class: "link", "aria-label": `${label} ${object}` });

/** @type {(actions: Actions, database: API.DatabaseInfo) => View} */
const extensionLines = (actions, { name, extensions }) => lines(extensions?.map((e) => [
  e.name, " ", muted(e.version, e.source === "sql" && ", made by SQL"), " ",
  e.source === "manifest" && rowButton(actions, "Remove", `extension ${e.name}`, removeExtension(name, e.name)),
]));

/** @param {Record<string, string>} settings */
const settingLines = (settings = {}) => Object.entries(settings).map(([name, value]) => h("code", `${name} = ${value}`));

/** @type {(database: API.DatabaseInfo, known: View) => View} */
const orUnknown = ({ problem }, known) => (problem ? muted("Unknown") : known);

const MAX_NAMED = 3;

/** @type {(role: API.RoleInfo, unexamined: API.UnexaminedDatabase[]) => View[]} */
function unknownAccess({ attributes = [] }, unexamined) {
  if (!attributes.includes("LOGIN") || attributes.includes("SUPERUSER")) return [];
  const names = unexamined.length > MAX_NAMED ? [count(unexamined.length, "database")] : unexamined.map((d) => d.name);
  return names.map((name) => [name, " ", muted("unknown")]);
}

/** @type {(actions: Actions) => Column<API.DatabaseInfo>[]} */
const databaseColumns = (actions) => [
  { label: "Database", class: "names", value: (d) => d.name, cell: named },
  { label: "Owner", class: "names", value: (d) => d.owner },
  { label: "Size", numeric: true, value: (d) => d.sizeBytes, cell: (d) => orUnknown(d, bytes(d.sizeBytes)) },
  { label: "Extensions", class: "names", cell: (d) => orUnknown(d, extensionLines(actions, d)) },
  { label: "Settings", class: "names", cell: (d) => lines(settingLines(d.settings)) },
  {
    label: "Access", title: "Of the roles that can log in, apart from superusers", class: "names",
    cell: (d) => (d.problem ? muted(`Unknown: ${d.problem}`) : lines(d.access?.map((a) => accessLine(a.role, a)))),
  },
  {
    label: "Last client", class: "names",
    cell: ({ lastClient: c }) => c && lines([c.role, muted(lastSeen(c))]),
  },
  {
    label: "",
    cell: (d) => d.source === "manifest" && rowButton(actions, "Remove", `database ${d.name}`, removeDatabase(d.name)),
  },
];

/** @param {API.RoleInfo} role */
const passwordAge = ({ passwordSince: since }) =>
  since && h("span", { title: `Set ${dateTime(since)}` }, duration(Math.max(1000, Date.now() - Date.parse(since))));

/** @type {(actions: Actions, spec: API.ClusterSpec, role: API.RoleInfo) => View} */
const roleButtons = (actions, { users = {} }, { name, attributes }) => Object.hasOwn(users, name) && lines([
  attributes?.includes("LOGIN") && rowButton(actions, "Rotate", `the password of ${name}`, rotate(name)),
  rowButton(actions, "Remove", `role ${name}`, removeRole(name)),
]);

/**
 * @param {Actions} actions
 * @param {Resource<Detail>} cluster
 * @param {() => API.UnexaminedDatabase[]} unexamined
 * @returns {Column<API.RoleInfo>[]}
 */
const roleColumns = (actions, cluster, unexamined) => [
  { label: "Role", class: "names", value: (r) => r.name, cell: named },
  { label: "Attributes", cell: (r) => lines(r.attributes) },
  { label: "Member of", class: "names", cell: (r) => lines(r.memberOf) },
  { label: "Limit", title: "Connection limit", numeric: true, cell: (r) => number(r.connectionLimit) },
  { label: "Settings", class: "names", cell: (r) => lines(settingLines(r.settings)) },
  {
    label: "Access", class: "names",
    cell: (r) => lines([...(r.access ?? []).map((a) => accessLine(a.database, a)), ...unknownAccess(r, unexamined())]),
  },
  { label: "Last seen", cell: (r) => r.lastClient && lastSeen(r.lastClient) },
  { label: "Password age", cell: passwordAge },
  { label: "", cell: (r) => roleButtons(actions, cluster.value.cluster.spec, r) },
];

const REFRESH_MS = 30_000; // each request connects to every database
const SETTLING_MS = 10_000; // after a change, it is read again sooner

/** @type {Tab} */
export function databasesTab(page, cluster, actions) {
  const { name } = page.params;
  const changes = () => `${cluster.value.cluster.revision} ${actions.completed()}`; // a rotation keeps the revision
  let seen = changes();
  let changedAt = 0;
  const interval = () => (Date.now() - changedAt < SETTLING_MS ? 2000 : REFRESH_MS);
  const inventory = poll(page, interval, async () => ({
    ...(await get(page, "/clusters/{name}/databases", { name })),
    ...(await get(page, "/clusters/{name}/roles", { name })),
  }));

  const databaseTable = new Table(page, databaseColumns(actions),
    { key: (d) => d.name, empty: "There is no database." });
  const roleTable = new Table(page, roleColumns(actions, cluster, () => inventory.value.unexamined ?? []),
    { key: (r) => r.name, empty: "There is no role." });
  const connect = connectCard(page, cluster, () => inventory.value && {
    databases: inventory.value.databases.map((d) => d.name),
    roles: inventory.value.roles.filter((r) => r.attributes?.includes("LOGIN")).map((r) => r.name),
  });

  function view() {
    if (seen !== changes()) {
      seen = changes();
      changedAt = Date.now();
      inventory.refresh();
    }
    return [
      loaded(inventory, ({ databases, roles, truncated, unexamined, clientsProblem }) => [
        unexamined && notice("warn", `The access of roles is unknown in ${count(unexamined.length, "database")}: ` +
          unexamined.slice(0, MAX_NAMED).map((d) => `${d.name} (${d.problem})`).join(", ")),
        clientsProblem && notice("warn", `The last clients are unknown: ${clientsProblem}`),
        truncated && notice("info", "The cluster has more databases or roles than are listed"),
        card("Databases", may("operator") && [
          actions.button("Add an extension", addExtension),
          actions.button("Add a database", addDatabase({ databases, roles })),
        ], databaseTable.view(databaseTable.sorted(databases))),
        card("Roles", may("operator") && actions.button("Add a role", addRole({ databases, roles })),
          roleTable.view(roleTable.sorted(roles))),
      ]),
      !cluster.value.cluster.deleted && connect(),
    ];
  }
  return { view };
}
