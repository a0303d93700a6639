import { bytePercent, diskMeter, diskUses, inodePercent } from "../components/disk.js";
import { leftoverList } from "../components/leftovers.js";
import { Table } from "../components/table.js";
import {
  badge, card, figure, loaded, matcher, meter, muted, notice, searchBox, status,
} from "../components/widgets.js";
import { may, queryString, session } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, duration, number } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";
import { sentence } from "../lib/wording.js";

/** The age of a heartbeat beyond which its content is not shown as current. */
const SILENT_MS = 5000;

/**
 * Reports whether the status of an instance still describes the present.
 * @param {API.LiveStatus} live
 */
export const isCurrent = (live) => live?.ageMs < SILENT_MS && live.state !== "unreachable";

/** @param {API.HostDetail} host */
export const isUp = (host) => host.state === "up" || host.state === "busy";
/** @param {API.HostDetail} host */
const labels = (host) => Object.entries(host.labels ?? {}).map(([key, value]) => `${key}=${value}`);

/** @param {API.HostDetail} host */
function hostStatus(host) {
  if (host.diskFaults) return status(`Disk ${host.diskFaults[0].state}`, "bad");
  if (host.state === "busy") return status("Busy", "warn");
  if (isUp(host)) return host.drained ? status("Drained", "neutral") : status("Up", "good");
  if (host.heartbeatAgeMs == null) return status("Unreachable", "bad");
  const what = host.state === "stopped" ? "Daemon stopped" : "Unreachable";
  return status(`${what} for ${duration(host.heartbeatAgeMs)}`, "bad");
}

/**
 * A column with what is left of a resource. pick returns its entries in a host's capacity.
 * @param {(room: API.HostRoom) => API.Allotment[]} pick
 */
function left(label, pick, format) {
  /**
   * @param {HostWithRoom} host
   * @param {keyof API.Allotment} field
   */
  const sum = (host, field) => (pick(host.room) ?? []).reduce((total, amounts) => total + (amounts?.[field] ?? 0), 0);
  /** @param {HostWithRoom} host */
  const cell = (host) => {
    if (!host.room) return null;
    const reserved = sum(host, "reserved");
    const total = reserved + sum(host, "left");
    if (pick(host.room).some((amounts) => amounts.left === undefined)) return muted("Not checked");
    return h("span", { title: `${format(reserved)} of ${format(total)} reserved` },
      meter(Math.max(1 - reserved / total, 0), reserved / total >= 0.9 ? "warn" : "info"), format(sum(host, "left")));
  };
  return { label, value: (host) => sum(host, "left"), cell };
}

/** @param {HostWithRoom} host */
const fullestDisk = (host) => host.room?.disks?.[0];

/** @type {Column<HostWithRoom & {raftRole?: API.Server["role"]}>[]} */
const COLUMNS = [
  {
    label: "Name", value: (host) => host.name,
    cell: (host) => h("a.row-link", { href: "#/clusters" + queryString({ search: host.name }) }, host.name),
  },
  { label: "Status", value: (host) => Number(isUp(host)), cell: hostStatus },
  { label: "Data center", value: (host) => host.dataCenter },
  { label: "Address", value: (host) => host.address },
  {
    label: "Role in pgctl", title: "Failovers and changes need a majority of the servers",
    value: (host) => host.raftRole,
    cell: (host) => (host.raftRole === "leader" ? badge("leader", "info") : badge(host.server ? "server" : "agent")),
  },
  {
    label: "Instances", numeric: true, value: (host) => host.instances?.length ?? 0,
    cell: (host) => (host.witness && !host.instances?.length ? badge("witness") : number(host.instances?.length ?? 0)),
  },
  left("CPUs left", (room) => [room?.cpu], (millicores) => number(millicores / 1000, 1)),
  left("Memory left", (room) => [room?.memory], bytes),
  {
    label: "Disk used", value: (host) => fullestDisk(host) && bytePercent(fullestDisk(host)),
    cell: (host) => fullestDisk(host) && diskMeter(fullestDisk(host)),
  },
  left("Unreserved storage", (room) => room?.pools, bytes),
  { label: "PostgreSQL", cell: (host) => host.postgres?.map((v) => v.version).join(", ") },
  { label: "pgctl", value: (host) => host.version },
  { label: "Labels", class: "fill", cell: (host) => labels(host).map((label) => badge(label)) },
];

/** @type {Column<API.DiskUsage & {host: string}>[]} */
const DISK_COLUMNS = [
  { label: "Host", value: (disk) => disk.host },
  { label: "Mount point", value: (disk) => disk.mount },
  { label: "Used", numeric: true, value: bytePercent, cell: (disk) => diskMeter(disk) },
  { label: "Free", numeric: true, value: (disk) => disk.freeBytes, cell: (disk) => bytes(disk.freeBytes) },
  { label: "Inodes used", numeric: true, value: inodePercent, cell: (disk) => `${inodePercent(disk)}%` },
  { label: "What takes it", class: "fill", cell: (disk) => diskUses(disk).slice(0, 4).map((use) => badge(use)) },
];

/**
 * A column with the clusters of a loss that match. Each links to its page; explain gives the tooltip.
 * @param {(c: API.ClusterLoss) => unknown} match
 * @param {(c: API.ClusterLoss) => string} explain
 * @returns {Column<API.Loss>}
 */
function affected(label, match, explain) {
  const shown = 5;
  /** @param {API.ClusterLoss} c */
  const link = (c) => [h("a", { href: `#/clusters/${c.name}`, title: explain(c) }, c.name), " "];
  /** @param {API.Loss} loss */
  const cell = (loss) => {
    const all = loss.clusters.filter(match);
    if (all.length === 0) return muted("none");
    return [all.slice(0, shown).map(link), all.length > shown && muted(`and ${number(all.length - shown)} more`)];
  };
  return { label, value: (loss) => loss.clusters.filter(match).length, cell };
}

/** @param {API.Loss} loss */
const lossName = (loss) => (loss.host ? `Host ${loss.host}` : `Data center ${loss.dataCenter}`);

/** @type {Column<API.Loss>[]} */
const LOSS_COLUMNS = [
  { label: "Loss of", value: lossName },
  {
    label: "Quorum of servers", value: (loss) => Number(loss.raftQuorum),
    cell: (loss) => status(
      `Would be ${loss.raftQuorum ? "kept" : "lost"}, with ${loss.votersLeft} of ${loss.voters}`,
      loss.raftQuorum ? "good" : "warn"),
  },
  affected("Would fail over", (c) => c.newPrimary, (c) => `To ${c.newPrimary.instance} on ${c.newPrimary.host}`),
  affected("Would stop", (c) => c.outcome === "stops", (c) => sentence(c.reason)),
  affected("Might lose commits", (c) => c.mayLoseCommits, () => "Only the lost instances may have the latest commits."),
  affected("No room to rebuild", (c) => c.noRoom, (c) => c.noRoom),
];

/** @param {Page} page */
export function hostsPage(page) {
  const hosts = poll(page, 3000, async () => (await get(page, "/hosts")).hosts);
  const raft = poll(page, 3000, () => get(page, "/servers")); // separate: it can fail while there is no quorum
  const capacity = poll(page, 10_000, async () => (await get(page, "/capacity")).hosts);
  const table = new Table(page, COLUMNS, { key: (host) => host.name, sortBy: "Status", empty: "No host matches." });
  const diskTable = new Table(page, DISK_COLUMNS, {
    key: (disk) => disk.host + disk.mount, sortBy: "Used", empty: "No disk has been measured.",
  });
  const losses = poll(page, 10_000, async () => (await get(page, "/whatif")).losses);
  const lossTable = new Table(page, LOSS_COLUMNS, { key: lossName, sortBy: "Loss of", empty: "There are no hosts." });
  const leftovers = may("admin") && !session.caller.team ? leftoverList(page) : undefined;

  /** @param {API.HostDetail[]} all */
  function list(all) {
    const { servers, advice, change } = (!raft.error && raft.value) || {};
    const roles = new Map(servers?.map((server) => [server.name, server.role]));
    const rooms = new Map(capacity.value?.map((room) => [room.name, room]));
    const matches = matcher(page.query.search);
    const rows = all
      .filter((host) => matches(host.name, host.dataCenter, host.address, labels(host), host.instances))
      .map((host) => ({ ...host, raftRole: roles.get(host.name), room: rooms.get(host.name) }));
    const disks = rows.flatMap((host) => (host.room?.disks ?? []).map((disk) => ({ ...disk, host: host.name })));
    const voters = all.filter((host) => host.server);
    return [
      [change, advice].map((text) => text && notice("info", "pgctl's own servers", sentence(text))),
      h("div.tiles", [
        figure("Hosts up", `${number(all.filter(isUp).length)} of ${number(all.length)}`),
        figure("Data centers", number(new Set(all.map((host) => host.dataCenter)).size)),
        figure("Instances", number(all.reduce((sum, host) => sum + (host.instances?.length ?? 0), 0))),
        figure("pgctl servers up", `${voters.filter(isUp).length} of ${voters.length}`, "failovers need a majority"),
      ].map((tile) => h("div.card", tile))),
      card(["Hosts ", muted(number(rows.length))],
        searchBox("Search hosts or instances", page.query.search, (search) => page.setQuery({ search })),
        table.view(table.sorted(rows))),
      card("Disks", null, diskTable.view(diskTable.sorted(disks))),
      card("What if one is lost?", null, loaded(losses, (all) => lossTable.view(lossTable.sorted(all)))),
    ];
  }

  return { title: "Hosts", view: () => [h("h1", "Hosts"), loaded(hosts, list), leftovers?.()] };
}
