// The dialogs that add and remove databases, roles and extensions. Each changes the stored manifest, and shows the plan
// before it applies that. They are actions as in dialog.js.

import { notice, select, toggle } from "../../components/widgets.js";
import { request } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { count } from "../../lib/format.js";
import { sentence } from "../../lib/wording.js";
import { toYAML } from "../../lib/yaml.js";
import { convert } from "../editor/draft.js";
import {
  withAccess, withDatabase, withExtension, withoutDatabase, withoutExtension, withoutRole,
} from "../editor/objects.js";
import { changeList } from "../editor/plan.js";
import { describeSource } from "../editor/source.js";

/** @typedef {{databases: API.DatabaseInfo[], roles: API.RoleInfo[]}} Inventory */
/** @typedef {{plan: API.ClusterPlan, text: string, takeOver: boolean}} Planned */

/**
 * Describes a dialog whose form leads to a change of the manifest.
 * @param {Detail} detail
 * @param {Partial<Planned>} values
 * @param {{title: string, body: View, disabled?: boolean, change(manifest: Manifest): Manifest}} form
 * @returns {ActionDialog}
 */
function manifestChange({ cluster, manifest }, values, { title, body, disabled, change }) {
  if (cluster.source) {
    return { title, body: h("p", `This cluster is managed by ${describeSource(cluster.source)}. Change it there.`) };
  }
  if (values.plan) return confirmPlan(title, values.plan, values.text);
  return {
    title, body, disabled, label: "Show the plan",
    async run() {
      values.text = toYAML(change(await convert(manifest)));
      const params = { dryRun: true, revision: cluster.revision };
      [values.plan] = (await request("POST", "/apply", { body: values.text, params })).clusters;
    },
  };
}

/** @type {(title: string, plan: API.ClusterPlan, text: string) => ActionDialog} */
const confirmPlan = (title, { changes = [], warnings = [], lockouts, revision }, text) => ({
  title, label: "Apply", danger: Boolean(lockouts),
  body: [warnings.map((warning) => h("div.notice.warn", sentence(warning))), changeList(changes)],
  run: () => request("POST", "/apply", { body: text, params: { revision } })
    .then(() => `applied ${count(changes.length, "change")}`),
});

const nameField = (name, label, value, onchange, help) =>
  h("label.field", label,
    h("input", {
      name, value, required: true, autofocus: true, pattern: "[A-Za-z_][\\w\\-]*",
      autocomplete: "off", spellcheck: "false",
      oninput: (event) => onchange(event.target.value.trim()), rendered: (input, isNew) => isNew && input.focus(),
    }),
    h("span.help", help));

/** @param {API.ClusterSpec} spec */
const declaredDatabases = (spec) => Object.keys({ ...spec.databases, ...spec.preparedDatabases }).sort();

/**
 * Says what declaring would do to those of the names that somebody has made with SQL.
 * @param {Inventory} inventory
 * @param {{database?: string, roles: string[]}} names
 */
function takeovers(inventory, { database, roles }) {
  return [
    ...inventory.databases.filter((d) => d.source === "sql" && d.name === database)
      .map((d) => `The database ${d.name} exists. Its owner ${d.owner} would be replaced.`),
    ...inventory.roles.filter((r) => r.source === "sql" && roles.includes(r.name))
      .map((r) => `The role ${r.name} exists. Its password would be replaced, and it would keep its present privileges.`),
  ];
}

/** @type {(consequences: string[], values: Partial<Planned>, set: Setter<Planned>) => View} */
const takeoverChoice = (consequences, values, set) => consequences.length > 0 && [
  notice("warn", "This exists already. Choose another name, or take it over", ...consequences),
  toggle("Take it over", Boolean(values.takeOver), set("takeOver")),
];

/** @type {(inventory: Inventory) => Action<Planned & {database: string, writer: boolean, reader: boolean}>} */
export const addDatabase = (inventory) => (detail, values, set) => {
  const { database = "", writer = true, reader = false } = values;
  const isDeclared = declaredDatabases(detail.cluster.spec).includes(database);
  const shown = database || "NAME";
  const owner = `${shown}_owner`;
  const roles = [owner, writer && `${shown}_app`, reader && `${shown}_reader`];
  const existing = takeovers(inventory, { database, roles });
  return manifestChange(detail, values, {
    title: `Add a database to ${detail.cluster.name}`,
    disabled: !database || isDeclared || (existing.length > 0 && !values.takeOver),
    body: [
      nameField("database", "Name", database, set("database"),
        isDeclared ? "The manifest has this database." : `It belongs to ${owner}, for migrations.`),
      toggle(`Add ${shown}_app, which can read and write`, writer, set("writer")),
      toggle(`Add ${shown}_reader, which can only read`, reader, set("reader")),
      takeoverChoice(existing, values, set),
    ],
    change(manifest) {
      let result = withDatabase(manifest, database, owner);
      if (writer) result = withAccess(result, database, `${database}_app`, "write");
      if (reader) result = withAccess(result, database, `${database}_reader`, "read");
      return result;
    },
  });
};

/** @param {string[]} names */
const databaseField = (names, value, onchange) => names.length > 0
  ? h("label.field", "Database", select("In database", names.map((name) => [name, name]), value, onchange))
  : notice("warn", "The manifest declares no database", "Add one first.");

const LEVELS = [["read", "Can only read"], ["write", "Can read and write"]];

/** @type {(inventory: Inventory) => Action<Planned & {role: string, database: string, level: "read" | "write"}>} */
export const addRole = (inventory) => (detail, values, set) => {
  const databases = declaredDatabases(detail.cluster.spec);
  const { role = "", database = databases[0], level = "read" } = values;
  const existing = takeovers(inventory, { roles: [role] });
  const isDeclared = Object.hasOwn(detail.cluster.spec.users ?? {}, role);
  return manifestChange(detail, values, {
    title: `Add a role to ${detail.cluster.name}`,
    disabled: !role || !database || (existing.length > 0 && !values.takeOver),
    body: [
      nameField("role", "Name", role, set("role"),
        isDeclared ? "The manifest has this role. It gets this access too." : "pgctl generates its password."),
      databaseField(databases, database, set("database")),
      h("label.field", "Access", select("Access", LEVELS, level, set("level"))),
      takeoverChoice(existing, values, set),
    ],
    change: (manifest) => withAccess(manifest, database, role, level),
  });
};

/** @type {Action<Planned & {extension: string, database: string}>} */
export function addExtension(detail, values, set) {
  const databases = declaredDatabases(detail.cluster.spec);
  const { extension = "", database = databases[0] } = values;
  return manifestChange(detail, values, {
    title: `Add an extension to ${detail.cluster.name}`, disabled: !extension || !database,
    body: [
      nameField("extension", "Name", extension, set("extension"), "Such as pgcrypto. It goes into the schema public."),
      databaseField(databases, database, set("database")),
    ],
    change: (manifest) => withExtension(manifest, database, extension),
  });
}

/** @type {(what: string, change: (manifest: Manifest) => Manifest) => Action<Planned>} */
const removal = (what, change) => (detail, values) => manifestChange(detail, values, {
  title: `Remove ${what}`, change,
  body: h("p", "It leaves the manifest, with all that refers to it. Nothing is dropped in PostgreSQL: that takes SQL."),
});

export const removeDatabase = (name) => removal(`the database ${name}`, (manifest) => withoutDatabase(manifest, name));
export const removeRole = (name) => removal(`the role ${name}`, (manifest) => withoutRole(manifest, name));
export const removeExtension = (database, name) =>
  removal(`the extension ${name} of ${database}`, (manifest) => withoutExtension(manifest, database, name));
