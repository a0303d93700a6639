import {
  card, codeBlock, errorNotice, loaded, muted, notice, segments, select, toggle,
} from "../../components/widgets.js";
import { may } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { get, poll } from "../../lib/poll.js";
import { sentence } from "../../lib/wording.js";

const DRIVERS = ["libpq", "jdbc", "pgx", "asyncpg", "node-postgres", "postgres.js"];
const ADDRESSES = [["", "Best address"], ["vip", "Virtual IP"], ["dns", "DNS name"], ["hosts", "List of hosts"]];

/** @param {API.DSN} value */
function withPassword({ driver, dsn }, password) {
  const escaped = encodeURIComponent(password);
  return driver === "jdbc" ? `${dsn}&password=${escaped}` : dsn.replace("@", () => `:${escaped}@`);
}

/** @param {API.DSN} value */
const caNotice = ({ ca, sslrootcert }) => notice("info", "The CA certificate must go with this string",
  h("a", { href: "data:application/x-pem-file," + encodeURIComponent(ca.certificates), download: sslrootcert },
    `Download ${sslrootcert}`),
  "Put it into the application's working directory, or write its path after sslrootcert.");

/** @typedef {{databases: string[], roles: string[]}} Choices */

/** @type {(spec: API.ClusterSpec) => Choices} */
const declared = ({ databases, preparedDatabases, users = {} }) => ({
  databases: Object.keys({ ...databases, ...preparedDatabases }).sort(),
  roles: Object.keys(users).filter((name) => !users[name]?.includes("NOLOGIN")),
});

/** @type {(kind: string, names: string[]) => string[][]} */
const options = (kind, names) => [...new Set(names)].filter(Boolean).map((name) => [name, `${kind} ${name}`]);

/**
 * Returns a view of the connection strings. A password is read only on request, because that is audited.
 * @param {Page} page
 * @param {Resource<Detail>} cluster
 * @param {() => Choices} [existing] returns what the primary has, to be offered instead of what the manifest declares
 */
export function connectCard(page, cluster, existing) {
  const { name } = page.params;
  const isReadOnly = cluster.value.status.phase === "following";
  /** @type {ParamsOf<"GET", "/clusters/{name}/dsn">} */
  const query = { name, driver: "libpq", replica: isReadOnly, pooler: false };
  const dsn = poll(page, 10_000, () => {
    // The API does not guess. Here, the selected values are in plain view.
    const { databases, roles } = declared(cluster.value.cluster.spec);
    const database = query.database ?? databases[0];
    const user = query.user ?? (databases.includes(database) ? undefined : roles[0]);
    return get(page, "/clusters/{name}/dsn", { ...query, database, user });
  });
  const set = (parameter) => (value) => {
    query[parameter] = value;
    dsn.refresh();
  };
  const setVerifies = (value) => set("noVerify")(!value);
  const setDatabase = (database) => {
    query.user = undefined;
    set("database")(database);
  };
  /** @type {Partial<API.Password & {error: APIError}>} */
  let secret = {};
  async function reveal(user) {
    secret = await get(page, "/clusters/{name}/users/{user}/password", { name, user }).catch((error) => ({ error }));
    page.update();
  }
  function hide() {
    secret = {};
    page.update();
  }

  /** @param {API.DSN} value */
  function body(value) {
    if (value.ca?.problem) return notice("warn", "No string can verify the server", sentence(value.ca.problem));
    const isRevealed = secret.user === value.user;
    const role = value.user === "postgres" ? "admin" : "operator";
    const command = h("code", `pgctl role password ${page.params.name} ${value.user}`);
    return [
      codeBlock(isRevealed ? withPassword(value, secret.password) : value.dsn),
      h("div.stack", value.ca && caNotice(value), value.warnings?.map((warning) => notice("warn", sentence(warning))),
        isRevealed && secret.newerLogin &&
          notice("info", `A rotation has added the login ${secret.newerLogin}`, "Choose that role for new applications."),
        errorNotice(secret.error)),
      may(role)
        ? h("p", h("button.link", { onclick: isRevealed ? hide : () => reveal(value.user) },
          isRevealed ? "Hide the password" : "Include the password"), !isRevealed && muted(", or run ", command))
        : muted(`Reading this password needs the ${role} role.`),
    ];
  }
  return () => {
    const { spec } = cluster.value.cluster;
    const { databases, roles } = existing?.() ?? declared(spec);
    const database = query.database ?? dsn.value?.database;
    const user = query.user ?? dsn.value?.user;
    return card("Connect", [
      spec.pooler && toggle("Through the pooler", query.pooler, set("pooler")),
      dsn.value && !dsn.value.channelBinding && toggle("Verify the server", !query.noVerify, setVerifies),
      segments("Target", [[false, "Read-write"], [true, "Read-only"]], query.replica, set("replica")),
      database && select("Database", options("Database", [...databases, database]), database, setDatabase),
      database && select("User", options("Role", [...roles, user, "postgres"]), user, set("user")),
      select("Address", ADDRESSES, query.via, set("via")),
      select("Driver", DRIVERS.map((driver) => [driver, driver]), query.driver, set("driver")),
    ], h("div.body", dsn.error?.code === "refused" ? errorNotice(dsn.error) : loaded(dsn, body)));
  };
}
