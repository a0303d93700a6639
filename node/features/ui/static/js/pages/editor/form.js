// The sections of the form.

import { LOCAL_TIME, occurrenceChoice, timeZone } from "../../components/localtime.js";
import { card, muted, select } from "../../components/widgets.js";
import { getIn } from "../../lib/document.js";
import { h } from "../../lib/dom.js";
import { count } from "../../lib/format.js";
import { cell, Fields, including, INTEGER, LIST } from "./fields.js";
import { defaultsFor, initialSizeFields, sizeFields } from "./installation.js";
import { withoutDatabase, withoutRole } from "./objects.js";
import { distinct, offersFor } from "./offers.js";
/** @import { Draft } from "./draft.js" */
/** @import { Installation, Size } from "./installation.js" */

/**
 * @typedef {ReturnType<typeof offersFor>} Offers
 * @typedef {(f: Fields, draft: Draft, installation: Installation, offers: Offers) => View} Section
 */

const ASKED = [basics, origin, standby];
const FOLDED = [availability, resources, storage, access, network, backups, windows, postgres];

/** @param {Draft} draft */
export function clusterForm(draft, installation) {
  const fields = new Fields(draft);
  return () => {
    const offers = offersFor(draft.state, installation);
    const show = (section) => section(fields, draft, installation, offers);
    return [
      ASKED.map(show),
      h("details.more", { open: !draft.isNew },
        h("summary.card", h("strong", "More settings"), muted(foldedValues(draft, installation).join(" · "))),
        h("div.stack", FOLDED.map(show))),
    ];
  };
}

/** @type {(draft: Draft, installation: {repository?: string}) => string} */
const repositoryOf = (draft, { repository }) => draft.get("spec.pgctl.backup.repository") ?? repository ?? "none";

/** Returns what someone who never unfolds the form must still know. */
function foldedValues(draft, installation) {
  const version = draft.get("spec.postgresql.version");
  const volume = draft.get("spec.volume.size");
  const ranges = draft.get("spec.allowedSourceRanges") ?? defaultsFor(draft, installation).ranges;
  return [
    version && `PostgreSQL ${version}`,
    count(draft.get("spec.numberOfInstances"), "instance"),
    volume && `${volume} disk`,
    repositoryOf(draft, installation) === "none" ? "no backups" : "backed up",
    !draft.get("spec.patroni.pg_hba") && `clients from ${ranges.join(", ") || "its own hosts only"}`,
  ].filter(Boolean);
}

const section = (title, note, ...fields) => card(title, note && muted(note), h("div.body.fields", fields));
const same = (value) => [value, value];

/** @type {Section} */
function basics(f, draft, installation, offers) {
  const { ownTeams, teams } = installation;
  const team = { path: "spec.teamId", label: "Team" };
  return section("Basics", null,
    f.text({
      path: "metadata.name", label: "Name", help: draft.isNew && "Lowercase letters, digits and dashes.",
      props: {
        placeholder: "shop", readonly: !draft.isNew, required: true,
        rendered: (input, isNew) => isNew && !input.value && input.focus(),
      },
    }),
    ownTeams
      ? f.select({ ...team, choices: teams.map(same) })
      : f.text({ ...team, help: "Its members get access.", props: { list: "teams" } }),
    classChoice(f, draft, installation),
    sizeChoice(draft, installation, offers),
    h("datalist", { id: "teams" }, teams.map((value) => h("option", { value }))));
}

/** @type {(f: Fields, draft: Draft, installation: Installation) => View} */
function classChoice(f, draft, { classes }) {
  const byDefault = draft.isNew && classes.find((c) => c.default)?.name;
  return classes.length > 0 && f.select({
    path: "spec.pgctl.class", label: "Class", help: "It provides what is not set here, and may fix some fields.",
    fallback: byDefault || "none", choices: [["none", "None"], ...classes.map((c) => same(c.name))],
  });
}

/** @type {(draft: Draft, installation: Installation, offers: Offers) => View} */
function sizeChoice(draft, installation, { fits }) {
  const { sizes } = installation;
  const { profile, memory } = defaultsFor(draft, installation);
  const isChosen = (size) => Object.entries(sizeFields(size)).every(([path, value]) => draft.get(path) === value);
  const choose = (size) => {
    const values = (draft.isNew ? initialSizeFields : sizeFields)(size);
    Object.entries(values).forEach(([path, value]) => draft.set(path, value));
  };
  /** @param {Size} size */
  const option = (size, note) => h("label.option", { key: size.name },
    h("input", { type: "radio", name: "size", onchange: () => choose(size), checked: isChosen(size) }),
    h("strong", size.name), muted(note));

  const offered = sizes.filter((size) => fits(size) || isChosen(size));
  const tooLarge = sizes.filter((size) => !fits(size)).map((size) => size.name);
  return h("div.field.wide", { role: "radiogroup", "aria-label": "Size" },
    h("span", "Size"),
    h("div.options",
      profile ? option({ name: "Default" }, `${memory} reserved`) : option({ name: "Shared" }, "Nothing reserved"),
      offered.map((s) => option(s, [`${s.cpu} CPU · ${s.memory} memory`, s.volume && ` · ${s.volume} disk`]))),
    h("div.help", "Per instance.", tooLarge.length > 0 && ` The hosts have no room for ${tooLarge.join(" or ")}.`));
}

/** @type {Section} */
function origin(f, draft) {
  const source = draft.isNew && draft.get("spec.clone.cluster");
  return source && section(`Data from ${source}`, `${source} is not changed`,
    f.text({
      path: "spec.clone.timestamp", label: `Point in time (${timeZone()})`, codec: LOCAL_TIME,
      help: "Leave it empty for the latest data.", props: { type: "datetime-local", step: 1 },
    }),
    occurrenceChoice(draft.get("spec.clone.timestamp"), (time) => draft.set("spec.clone.timestamp", time)),
    f.toggle({ path: "spec.clone.salvage", wide: true, label: "Salvage: accept a backup with lost or damaged data" }));
}

/** @type {Section} */
function standby(f, draft) {
  const path = "spec.standby";
  /** @type {Manifest} */
  const stored = getIn(draft.state.base, path);
  return stored && section("Standby cluster", null,
    f.toggle({
      path, wide: true, label: `Follow ${stored.standby_host ?? "the backups of " + stored.cluster}`,
      help: "Turning this off promotes the cluster, which cannot be undone. " +
        "To lose no commit, use pgctl migration cutover.",
      checked: draft.get(path) !== undefined, onchange: (on) => draft.set(path, on ? stored : undefined),
    }));
}

/** @type {Section} */
function availability(f, draft, _installation, { dataCenters, hosts, maxInstances, standbys }) {
  const instances = draft.get("spec.numberOfInstances");
  const mode = "spec.pgctl.durability.mode";
  const places = "spec.pgctl.placement.dataCenters";
  const primaryPlace = "spec.pgctl.placement.primaryDataCenter";
  const across = "spec.pgctl.durability.acrossDataCenters";
  const isLease = draft.get(mode) === "lease";
  const choices = distinct([...dataCenters, ...(draft.get(places) ?? [])]);
  const used = distinct(hosts.map((host) => host.dataCenter));
  const counts = Array.from({ length: maxInstances + 1 }, (_, n) => String(n)).slice(draft.isNew ? 1 : 0);
  return section("Availability", null,
    f.select({
      path: "spec.numberOfInstances", label: "Instances", codec: INTEGER, choices: counts.map(same),
      help: instances > 1 ? `A primary and ${count(instances - 1, "standby")}.` :
        ["Stopped; the data is kept.", "No standby, so no failover."][instances],
    }),
    (standbys || isLease) && f.select({
      path: mode, label: "Replication", fallback: "quorum",
      choices: [["quorum", "Synchronous (quorum)"], ["lease", "Asynchronous (lease)"]],
      help: isLease ? "A failover may lose the latest commits." : "A failover loses no commit.",
    }),
    (choices.length > 1 || draft.uses(places)) &&
      f.wrap({ path: places, label: "Data centers", group: true, help: "If none is selected, all are used." },
        () => f.chips(places, choices.map((name) => ({ name, values: [name] })))),
    (used.length > 1 || draft.uses(primaryPlace)) &&
      f.select({ path: primaryPlace, label: "Primary runs in", choices: [["", "Any data center"], ...used.map(same)] }),
    ((used.length > 1 && standbys && !isLease) || draft.uses(across)) &&
      f.toggle({ path: across, wide: true, label: "Commits wait for a standby in another data center" }));
}

/** @type {Section} */
function resources(f, draft, installation) {
  const { profile, memory } = defaultsFor(draft, installation);
  const quantity = (path, label, placeholder) =>
    f.text({ path: "spec.resources." + path, label, props: { placeholder } });
  return section("CPU and memory", "per instance",
    quantity("requests.cpu", "Reserved CPUs", "none"),
    quantity("requests.memory", "Reserved memory",
      profile && !draft.get("spec.resources.limits.memory") ? memory : "none"),
    quantity("limits.memory", "Memory limit", "none"),
    f.select({
      path: "spec.pgctl.tuning.profile", label: "Tune PostgreSQL for",
      choices: [
        ["", profile ? `Default (${profile})` : "No tuning"],
        ["mixed", "Mixed use"], ["oltp", "Transactions"], ["olap", "Analytics"],
      ],
    }));
}

/** @type {Section} */
function storage(f, draft, _installation, { pools, autoGrow }) {
  const maximum = "spec.pgctl.volume.autoGrow.maximum";
  const pool = "spec.volume.storageClass";
  return section("Volume", "per instance",
    f.text({ path: "spec.volume.size", label: "Size", help: "It can grow later, but not shrink." }),
    (autoGrow || draft.uses(maximum)) &&
      f.text({ path: maximum, label: "Grow automatically up to", props: { placeholder: "off" } }),
    (pools.length > 0 || draft.uses(pool)) &&
      f.select({ path: pool, label: "Storage pool", choices: [["", "Default"], ...pools.map(same)] }));
}

const PRIVILEGES = [
  ["", "Can log in"], ["CREATEDB", "Can create databases"], ["SUPERUSER", "Superuser"], ["NOLOGIN", "Cannot log in"],
];

/** @type {Section} */
function access(f, draft) {
  const owners = [...new Set([...Object.keys(draft.get("spec.users") ?? {}), "postgres"])];
  function renameOwner(from, to) {
    const databases = Object.entries(draft.get("spec.databases") ?? {});
    if (from === "postgres" || !databases.some(([, owner]) => owner === from)) return;
    draft.set("spec.databases", Object.fromEntries(databases.map(([db, owner]) => [db, owner === from ? to : owner])));
  }
  const user = ([name, flags], replace, rows) => [
    cell("User", name, (next) => {
      const isSoleHolder = rows.filter(([other]) => other.trim() === name.trim()).length === 1;
      if (draft.isNew && isSoleHolder) renameOwner(name.trim(), next.trim());
      replace(0, next);
    }),
    select("Privileges", including(PRIVILEGES, flags.join(", ")), flags.join(", "),
      (next) => replace(1, LIST.parse(next) ?? [])),
  ];
  const database = ([name, owner], replace) => [
    cell("Database", name, (next) => replace(0, next)),
    select("Owner", including(owners.map(same), owner).map(([role]) => [role, `Owned by ${role}`]), owner,
      (next) => replace(1, next)),
  ];
  return section("Users and databases", draft.isNew ? "pgctl generates the passwords" : "removing one does not drop it",
    f.rows({ path: "spec.users", label: "Users", noun: "user", blank: ["", []], cells: user, without: withoutRole }),
    f.rows({
      path: "spec.databases", label: "Databases", noun: "database", blank: ["", owners[0]], cells: database,
      without: withoutDatabase,
    }));
}

/** @type {Section} */
function network(f, draft, installation, offers) {
  const { ranges } = installation;
  const defaults = defaultsFor(draft, installation);
  const primaryIP = "spec.enableMasterLoadBalancer";
  const standbyIP = "spec.enableReplicaLoadBalancer";
  const allowed = "spec.allowedSourceRanges";
  const pooler = "spec.enableConnectionPooler";
  const standbyPooler = "spec.enableReplicaConnectionPooler";
  const hasSettings = draft.get("spec.connectionPooler") !== undefined; // they alone would enable the pooler
  const pooled = (path, label, address, addressLabel, off) => [
    f.toggle({
      path, label,
      onchange(on) {
        draft.set(path, on || off);
        if (!on) draft.set(address, undefined); // its switch disappears
      },
    }),
    draft.get(path) && (offers.virtualIPs || draft.uses(address)) && f.toggle({ path: address, label: addressLabel }),
  ];
  return section("Network", null,
    f.text({
      path: allowed, label: "Allowed source ranges", wide: true, codec: LIST,
      props: { placeholder: defaults.ranges.join(", ") || "10.1.0.0/16, …" },
      help: draft.get("spec.patroni.pg_hba") ? "This cluster has pg_hba lines, so these apply only to its poolers." :
        defaults.ranges.length > 0 ? "Without any, the installation's client networks can connect." :
        "Without any, only the cluster's own hosts can connect.",
    }),
    ranges.length > 0 && h("div.wide", { role: "group", "aria-label": "Presets of source ranges" },
      f.chips(allowed, ranges.map((preset) => ({ name: preset.name, values: preset.ranges })))),
    h("div.switches.wide",
      (offers.virtualIPs || draft.uses(primaryIP)) && f.toggle({
        path: primaryIP, label: "Virtual IP for the primary", checked: draft.get(primaryIP) ?? defaults.virtualIP,
        onchange: (on) => draft.set(primaryIP, on || (defaults.virtualIP ? false : undefined)),
      }),
      ((offers.virtualIPs && offers.standbys) || draft.uses(standbyIP)) &&
        f.toggle({ path: standbyIP, label: "Virtual IP for a standby" }),
      (offers.pooler || draft.uses(pooler)) &&
        pooled(pooler, "Connection pooler for the primary", "spec.enableMasterPoolerLoadBalancer",
          "Virtual IP for the primary's pooler", hasSettings ? false : undefined),
      ((offers.pooler && offers.standbys) || draft.uses(standbyPooler)) &&
        pooled(standbyPooler, "Connection pooler for the standbys", "spec.enableReplicaPoolerLoadBalancer",
          "Virtual IP for the standbys' pooler")),
    h("div.help.wide",
      !offers.virtualIPs && h("p", "Virtual IPs need a pool of addresses in the hosts' subnet: pgctl system vip add."),
      !offers.pooler && h("p", "A connection pooler needs PgBouncer on the hosts.")));
}

/** @type {Section} */
function backups(f, draft, { repository }) {
  const path = (name) => "spec.pgctl.backup." + name;
  const url = repositoryOf(draft, { repository });
  const isOn = url !== "none";
  const unless = (name, options) => (isOn || draft.get(path(name))) && f.text({ path: path(name), ...options });
  return section("Backups", isOn ? "base backups and continuous WAL archiving" : "off",
    f.text({
      path: path("repository"), label: "Repository", wide: true, props: { placeholder: repository ?? "none" },
      help: "A directory that all hosts share, s3://BUCKET/PREFIX, or none.",
    }),
    unless("schedule", { label: "Schedule", help: "A cron expression in UTC.", props: { placeholder: "0 1 * * *" } }),
    unless("keep", { label: "Backups to keep", codec: INTEGER, props: { placeholder: "7", inputmode: "numeric" } }),
    unless("maxRestoreTime", { label: "Longest restore", help: "Such as 30m. Extra backups keep it." }),
    (url.startsWith("s3:") || draft.get(path("credentialsSecret"))) &&
      f.text({ path: path("credentialsSecret"), label: "Secret with the S3 credentials" }));
}

const DAYS = [
  ["", "Every day"],
  ...["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"].map((d) => [d.slice(0, 3), d]),
];

/** @type {Section} */
function windows(f, draft, { windows: defaults }) {
  const cells = ([text], replace) => {
    const [, day = "", from = "", to = ""] = text.match(/^(?:([A-Za-z]+):)?(.*)-(.*)$/) ?? [];
    const set = (day, from, to) => replace(0, `${day && day + ":"}${from}-${to}`);
    return [
      select("Day", including(DAYS, day), day, (next) => set(next, from, to)),
      cell("From", from, (next) => set(day, next, to)),
      muted("to"),
      cell("Until", to, (next) => set(day, from, next)),
    ];
  };
  return section("Maintenance windows", "in UTC",
    f.rows({
      path: "spec.maintenanceWindows", noun: "window", isList: true, blank: ["Sun:02:00-05:00"], cells,
      help: "Planned restarts and switchovers wait for a window; failovers never do. " +
        (defaults?.length > 0 ? `Default: ${defaults.join(", ")}.` : "Without one, they start at once."),
    }));
}

/** @type {Section} */
function postgres(f, draft, _installation, { versions }) {
  const version = "spec.postgresql.version";
  const isClone = draft.isNew && draft.uses("spec.clone"); // it has the version of its source
  return section("PostgreSQL", null,
    f.select({ path: version, label: "Version", choices: isClone ? [] : versions.map(same) }),
    f.rows({
      path: "spec.postgresql.parameters", label: "Parameters", noun: "parameter", blank: ["", ""],
      cells: ([name, value], replace) => [
        cell("Parameter", name, (next) => replace(0, next)),
        cell("Value", value, (next) => replace(1, next)),
      ],
    }));
}
