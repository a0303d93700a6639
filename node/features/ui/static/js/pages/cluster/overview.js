import { diskMeter, lacksInodes } from "../../components/disk.js";
import { plainTable } from "../../components/table.js";
import {
  badge, card, empty, figure, HEALTH_TONES, healthView, helpLink, meter, muted, notice, status,
} from "../../components/widgets.js";
import { path, queryString } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, count, dateMinute, dateTime, duration, MISSING, number } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { fullSentence, reworded, sentence } from "../../lib/wording.js";
import { eventList } from "../events.js";
import { isCurrent } from "../hosts.js";
import { operationList } from "../operations.js";
import { hasBackups, nextRun } from "./backups.js";
import { connectCard } from "./connect.js";
import { poolsCard } from "./pools.js";
import { vitalCharts } from "./vitals.js";

/** @type {Tab} */
export function overviewTab(page, cluster) {
  const connect = connectCard(page, cluster);
  const charts = vitalCharts(page);
  const pools = poolsCard(page, cluster);
  const events = eventList(page, page.params.name);
  const operations = operationList(page, page.params.name);
  const loads = poll(page, 10_000, async () => (await get(page, "/load")).clusters);
  const view = () => [
    h("div.stack", cluster.value.status.problems.map(problemNotice), otherNotices(cluster.value)),
    glance(cluster.value, loads.error ? undefined : loads.value?.[page.params.name]),
    migrationCard(cluster.value.cluster) ?? upgradeCard(cluster.value.cluster.status.upgrade),
    charts(),
    topology(cluster.value),
    facts(cluster.value),
    !cluster.value.cluster.deleted && connect(),
    pools(),
    slotsCard(cluster.value.status.slots),
    pubSubCard(cluster.value.status.pubSub),
    operations(),
    h("details.protocol",
      h("summary", "Protocol details and events"),
      h("div.stack", positions(cluster.value), history(cluster.value), events())),
  ];
  return { view };
}

/** @param {API.VolumeUsage} volume */
const sizeNote = ({ enforced, sizeBytes }) =>
  enforced ? `of ${bytes(sizeBytes)}` : `${bytes(sizeBytes)} declared, not enforced`;

/**
 * What an owner asks first: is it up, how busy is it, and is it backed up.
 * @param {Detail} detail
 * @param {API.CurrentLoad} load
 */
function glance({ cluster, instances, status: s }, load) {
  const link = (tab, ...content) => h("a", { href: path`#/clusters/${cluster.name}/${tab}` }, content);
  const live = instances.map((i) => i.live).filter(isCurrent);
  const data = instances.find((i) => i.name === s.primary)?.live?.volumes?.find((v) => v.kind !== "wal");
  const until = s.recoveryWindows?.at(-1)?.end.time;
  const { verified, backups } = cluster.status.data?.backups?.first ?? {};
  return h("div.card.figures.glance",
    figure("Health", healthView(status, s.health),
      `${live.filter((l) => l.state === "running").length} of ${count(cluster.spec.instances, "instance")} running`),
    figure("Active sessions", link("load", number(load?.sessions, 1)), load && `on ${count(load.cores, "core")}`),
    figure("Size", bytes(data?.usedBytes), data?.sizeBytes > 0 && sizeNote(data)),
    hasBackups(cluster) && figure("Last backup", dateMinute(backups?.at(-1)?.finished), nextRun(s, "backup")),
    figure("Restorable until",
      link("backups", until ? dateTime(until) : status(hasBackups(cluster) ? "Not restorable" : "No backups", "warn")),
      until && (verified ? `restore proven ${dateMinute(verified.finished)}` : "no restore has been proven")));
}

/** @param {API.Problem} p */
const problemNotice = (p) =>
  notice(HEALTH_TONES[p.level] ?? "warn", reworded(p.message), ...[p.reason, p.hint].map(fullSentence),
    p.command && ["Run: ", h("code", p.command)],
    helpLink(p.code, `Runbook: ${p.code}`));

/** @param {Detail} detail */
const otherNotices = ({ status: { notes = [], activity = [], maintenance: m, waiting, partial } }) => [
  waiting && notice("info", "The failover controller is waiting", fullSentence(waiting)),
  partial && notice("warn", "This view is partial", fullSentence(partial)),
  activity.map((p) => notice("info", `In progress: ${reworded(p.message)}`)),
  notes.map((note) => notice("info", reworded(note))),
  (m?.pending || m?.running || m?.failure) &&
    notice(m.failure ? "warn" : "info", `Maintenance: ${reworded(m.summary)}`,
      m.pending && fullSentence(m.pending.join("; "))),
];

/** @param {API.MaintenanceStatus} m */
function windowFigure(m) {
  if (!m?.windows?.length) return figure("Maintenance window", "Any time");
  const next = m.open ? "Open" : dateMinute(m.nextWindow);
  return figure("Maintenance window", next, `${m.windows.join(", ")} UTC`);
}

// The spec has the declared version, which the data gets in these phases; see model.Cluster.UpgradePending.
const CONVERTED = ["converting", "analyzing", "finishing", "completed"];
/** @param {API.Cluster} cluster */
const runningVersion = ({ spec, status: { upgrade } }) =>
  upgrade && !CONVERTED.includes(upgrade.phase) ? upgrade.from : spec.version;

/** @param {API.Upgrade} upgrade */
function upgradeCard(upgrade) {
  if (!upgrade) return null;
  const { from, to, phase, error, downtime, report = {} } = upgrade;
  const seconds = (value) => duration(value ? value * 1000 : null);
  const tone = { completed: "good", failed: "bad", held: "warn" }[phase] ?? "info";
  return card(`Upgrade from PostgreSQL ${from} to ${to}`, muted("Details, retry and rollback: pgctl upgrade --help"),
    h("div.figures",
      figure("Phase", status(sentence(phase), tone), error),
      figure("Rehearsal of pg_upgrade", seconds(report.seconds)),
      figure("Downtime", seconds(downtime))),
    upgradeFindings(upgrade));
}

/** @param {API.Upgrade} upgrade */
function upgradeFindings({ from, to, accepted = [], report }) {
  const { hazards = [], differences = [], losses = [] } = report ?? {};
  /** @param {API.Difference} d */
  const values = (d) => `${d.property ?? "object"}: ${d.a ?? "none"} on ${from}, ${d.b ?? "none"} on ${to}`;
  const rows = [
    ...[...hazards, ...differences].map((d) =>
      ({ kind: d.kind, name: d.database ? `${d.database}/${d.object}` : d.object, text: d.error ?? values(d) })),
    ...losses.map((name) => ({ kind: "loss", name, text: "pg_upgrade drops it" })),
  ];
  /** @type {Column<typeof rows[number]>[]} */
  const columns = [
    { label: "Name", cell: (r) => r.name },
    { label: "Kind", cell: (r) => r.kind },
    { label: "State", cell: (r) => (accepted.includes(r.name) ? status("Accepted", "good") : status("Not accepted", "warn")) },
    { label: "Finding", class: "wrap", cell: (r) => r.text },
  ];
  return rows.length > 0 && plainTable(columns, rows);
}

/** @param {API.Cluster} cluster */
function migrationCard({ name, spec, status: { upgrade, migration: m } }) {
  if (!m) return null;
  const { step, done, total, streaming, lagBytes, retainedBytes, problem } = m.status ?? {};
  const { pauseSeconds, causes, differences = [], more = 0 } = m.rehearsal ?? {};
  const sides = m.kind === "import" ? [spec.import.hosts, name] : [upgrade?.from, upgrade?.to].map((v) => `PostgreSQL ${v}`);
  const tone = m.phase === "failed" ? "bad" : problem ? "warn" : streaming ? "good" : "info";
  const follower = `${name}.follower`;
  return m.phase === "ending" ? null : card(`${m.kind === "import" ? "Import" : "Online upgrade"} from ${sides.join(" to ")}`,
    m.kind === "upgrade" && h("a", { href: path`#/clusters/${follower}` }, follower),
    h("div.figures",
      figure("Phase", status(sentence(m.phase), tone), done ? `${bytes(done)} of about ${bytes(total)}` : step),
      figure("Writes go to", sides[m.reversed ? 1 : 0]),
      figure("Lag", streaming ? bytes(lagBytes ?? 0) : MISSING, streaming && `retains ${bytes(retainedBytes ?? 0)} of WAL`),
      figure("Expected pause", pauseSeconds ? duration(pauseSeconds * 1000) : MISSING, causes && `${causes[0].name} ${causes[0].work}`),
      figure("Differences", m.rehearsal ? String(differences.length + more) : MISSING, differences[0]?.object)));
}

/** @param {API.Cluster} cluster */
const isSubscriber = ({ name, status: { migration: m } }) =>
  name.endsWith(".follower") || (m?.kind === "import" && !m.reversed && m.phase !== "ending");

/**
 * A bar for each disk of an instance. The bytes of a volume are in volumeUsage.
 * @param {API.InstanceDisk[]} disks
 * @param {API.InstanceDetail} instance
 */
function diskUsage(disks, instance) {
  const own = (disks ?? []).filter((disk) => disk.instance === instance.name).map((disk) => disk.usage);
  /** @param {API.DiskUsage} disk */
  const label = (disk) => (own.length > 1 && !disk.volume ? disk.mount : "Disk");
  return own.filter((disk) => !disk.volume || lacksInodes(disk))
    .map((disk) => h("div.usage", diskMeter(disk, `${label(disk)}: `)));
}

/**
 * A bar for a volume. A size that is not enforced gets none, since it cannot run out.
 * @param {API.VolumeUsage} volume
 */
function volumeUsage({ kind, enforced, sizeBytes, usedBytes }) {
  if (!enforced) return null;
  const fraction = usedBytes / sizeBytes;
  return h("div.usage", meter(Math.min(fraction, 1), Math.ceil(100 * fraction) >= 90 ? "bad" : "info"),
    `${kind === "wal" ? "WAL" : "Data"}: ${bytes(usedBytes)} of ${bytes(sizeBytes)}`);
}

/** @param {Detail} detail */
function facts({ cluster, leadership, status }) {
  const rule = leadership?.rule;
  const commits = rule?.acks ? `commits wait for ${count(rule.acks, "standby")}` : "commits wait for no standby";
  return h("div.card.figures",
    figure(status.phase === "following" ? "Standby leader" : "Primary", status.primary ?? "none"),
    figure("Durability", sentence(leadership?.mode ?? cluster.spec.durability.mode), rule && commits),
    figure("Automatic failover", leadership ? (leadership.paused ? "Paused" : "On") : MISSING),
    figure("PostgreSQL", runningVersion(cluster), `port ${cluster.status.port}`),
    windowFigure(status.maintenance),
    figure("Team", cluster.team ?? MISSING, cluster.namespace && `namespace ${cluster.namespace}`));
}

/** @param {Detail} detail */
function topology(detail) {
  const byDataCenter = Map.groupBy(detail.instances, (i) => i.dataCenter ?? "unknown");
  const dataCenter = (name) =>
    h("section.data-center", { key: name }, h("h3", "Data center ", h("b", name)),
      h("div", byDataCenter.get(name).map((i) => instanceCard(detail, i))));
  const summary = `${count(detail.instances.length, "instance")} in ${count(byDataCenter.size, "data center")}`;
  return card("Instances", muted(summary),
    byDataCenter.size ? h("div.topology", [...byDataCenter.keys()].sort().map(dataCenter)) : empty("No instances."));
}

/**
 * The last report of a dead primary can still be recent when another instance has taken over.
 * @type {(instance: API.InstanceDetail, leadership: API.Leadership) => boolean}
 */
const isSuperseded = ({ live, incarnation }, leadership) =>
  live?.role === "primary" && Boolean(leadership?.primary) && leadership.primary !== incarnation;

/** @type {(detail: Detail, instance: API.InstanceDetail) => View} */
function instanceStatus({ cluster, leadership, status: { health } }, instance) {
  const { live } = instance;
  if (!live) return status("No heartbeat", "warn");
  if (!isCurrent(live)) return status(`Unreachable for ${duration(live.ageMs)}`, "bad");
  if (isSuperseded(instance, leadership)) return status(`Was the primary ${duration(live.ageMs)} ago`, "warn");
  if (live.state !== "running") return status(sentence(live.state), live.state === "failed" ? "bad" : "warn");
  if (!live.open) return status("Closed to clients", "warn");
  if (live.role === "primary" && isSubscriber(cluster)) return status("Closed until a cutover", "info");
  if (live.role === "primary" && health === "down") return status("Clients cannot write", "bad");
  if (live.role === "primary") return status("Accepts clients", "good");
  return live.streaming ? status("Streaming", "good") : status("Not streaming", "warn");
}

/**
 * @param {Detail} detail
 * @param {API.InstanceDetail} instance
 */
function instanceCard(detail, instance) {
  const { cluster, leadership, status: health } = detail;
  /** @type {Partial<API.LiveStatus>} */
  const live = isCurrent(instance.live) && !isSuperseded(instance, leadership) ? instance.live : {};
  const isPrimary = live.role === "primary";
  // Without an instance, pgview follows the primary through failovers.
  const link = (tab) => path`#/clusters/${cluster.name}/${tab}` +
    queryString({ instance: isPrimary && tab === "pgview" ? null : instance.name });
  const replication = leadership?.rule.standbys?.includes(instance.incarnation) ? "quorum" : "async";
  const leads = leadership?.phase === "following" && leadership.primary === instance.incarnation;
  const role = isPrimary ? "primary" : leads ? "standby leader" : `${replication} standby`;
  const note = live.problem || live.lastError || live.activity ||
    (live.pendingRestart && `restart needed for ${live.pendingRestart.join(", ")}`);
  return h("article.instance", { key: instance.name, class: isPrimary && "is-primary" },
    h("header",
      h("a.row-link", { href: link("pgview") }, instance.name),
      live.role && badge(role, isPrimary || leads ? "info" : "neutral"),
      instance.moveTo && badge(`moves to ${instance.moveTo}`, "warn"),
      h("span.spacer"),
      instanceStatus(detail, instance)),
    h("div.figures",
      figure("Host", instance.host),
      figure("Lag", bytes(live.lagBytes)),
      figure("Size", bytes(live.volumes?.find((v) => v.kind !== "wal")?.usedBytes))),
    diskUsage(health.disks, instance),
    live.volumes?.map(volumeUsage),
    note && h("p.muted", sentence(note)),
    h("footer", h("a", { href: link("pgview") }, "Processes"), h("a", { href: link("logs") }, "Logs")));
}

/** @param {Detail} detail */
function positions({ leadership, instances }) {
  /** @type {(instance: API.InstanceDetail) => Partial<API.LiveStatus>} */
  const known = ({ live }) => (isCurrent(live) && live.timeline ? live : {});
  /** @type {Column<API.InstanceDetail>[]} */
  const columns = [
    { label: "Instance", cell: (i) => i.name },
    { label: "Timeline", numeric: true, cell: (i) => known(i).timeline },
    { label: "WAL position", class: "fill", cell: (i) => known(i).lsn },
  ];
  return card("Positions", leadership && muted(`${leadership.phase}, epoch ${leadership.epoch}`),
    plainTable(columns, instances));
}

/** @param {API.PubSubReport[]} reports */
function pubSubCard(reports) {
  if (!reports) return null;
  const states = { active: ["Active", "good"], copying: ["Copying", "warn"], failing: ["Failing", "bad"] };
  /** @param {API.PubSubReport} r */
  const hasLag = (r) => r.lagBytes || (r.kind === "subscription" && r.state === "active");
  /** @type {Column<API.PubSubReport>[]} */
  const columns = [
    { label: "Name", cell: (r) => r.name },
    { label: "Kind", cell: (r) => r.kind },
    { label: "State", cell: (r) => status(...(states[r.state] ?? ["Unknown", "warn"])) },
    { label: "Lag", cell: (r) => (hasLag(r) ? bytes(r.lagBytes ?? 0) : MISSING) },
    { label: "Reason", class: "wrap", cell: (r) => r.reason ?? MISSING },
  ];
  return card("Publications and subscriptions", null, plainTable(columns, reports));
}

/** @param {API.SlotStatus[]} slots */
function slotsCard(slots) {
  if (!slots) return null;
  /** @param {API.SlotStatus} s */
  const state = (s) =>
    s.state === "missing" ? status("Lost", "bad") :
    s.gap ? status("May have a gap", "bad") :
    s.state === "invalidated" ? status("Invalidated", "bad") :
    !s.state ? status("Unknown", "warn") :
    s.protectedOn ? status("Protected", "good") : status("Unprotected", "warn");
  /** @param {API.SlotStatus} s */
  const copies = (s) => [...(s.protectedOn ?? []).map((name) => `${name} has a copy`), ...(s.unprotected ?? [])];
  /** @type {Column<API.SlotStatus>[]} */
  const columns = [
    { label: "Slot", cell: (s) => s.name },
    { label: "Database", cell: (s) => s.database },
    { label: "State", cell: state },
    { label: "Lag", cell: (s) => (s.state === "usable" ? bytes(s.lagBytes) : MISSING) },
    { label: "Retained WAL", cell: (s) => (s.state === "usable" ? bytes(s.retainedBytes) : MISSING) },
    { label: "Copies", cell: (s) => copies(s).join("; ") || MISSING },
  ];
  return card("Logical replication slots", muted(count(slots.length, "slot")), plainTable(columns, slots));
}

/** @param {Detail} detail */
function history({ leadership, instances }) {
  const names = new Map(instances.map((i) => [i.incarnation, i.name]));
  /** @type {(r: API.TimelineRecord) => [name: string, ms: number][]} */
  const stages = (r) => (r.durations.opening ? Object.entries(r.durations).map(([name, ns]) => [name, ns / 1e6]) : []);
  const label = (name) => (name === "beforeRequest" ? "before the request" : name);
  const total = (r) => stages(r).length === 0 ? null :
    h("span", { title: stages(r).map(([name, ms]) => `${label(name)} ${duration(ms)}`).join(", ") },
      duration(stages(r).reduce((sum, [, ms]) => sum + ms, 0)));
  /** @type {Column<API.TimelineRecord>[]} */
  const columns = [
    { label: "Time", class: "muted", cell: (r) => dateTime(r.at) },
    { label: "Timeline", numeric: true, cell: (r) => r.timeline },
    { label: "Primary", cell: (r) => names.get(r.primary) ?? `incarnation ${r.primary}` },
    { label: "State", cell: (r) => status(r.state, r.state === "steady" ? "good" : "warn") },
    { label: "Duration", numeric: true, cell: total },
    { label: "Why it was chosen", class: "wrap", cell: (r) => r.reason },
  ];
  const records = leadership?.history?.toReversed() ?? [];
  return card("Timelines", null, records.length ? plainTable(columns, records) : empty("No timelines yet."));
}
