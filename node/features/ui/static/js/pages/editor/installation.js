// What the form offers: the versions, places and presets that the installation has.

import { session } from "../../lib/api.js";
import { setIn } from "../../lib/document.js";
import { get } from "../../lib/poll.js";

// These apply until an admin changes the setting console.sizes.
const SIZES = [
  { name: "Small", cpu: "1", memory: "2Gi" },
  { name: "Medium", cpu: "2", memory: "8Gi" },
  { name: "Large", cpu: "8", memory: "32Gi" },
];

const distinct = (values) => [...new Set(values.filter(Boolean))].sort();

export async function loadInstallation(page) {
  const [{ hosts: all }, { settings }, { clusters }, caller] =
    await Promise.all(["/hosts", "/settings", "/clusters", "/login/caller"].map((path) => get(page, path)));
  session.caller = caller;
  const setting = (key) => settings.find((s) => s.key === key)?.value;
  const hosts = all.filter((host) => !host.drained && !host.witness);
  const majors = hosts.flatMap((host) => distinct(host.postgres?.map((v) => String(v.major)) ?? []));
  const ownTeams = caller.team?.split(",");
  return {
    hosts: all,
    versions: distinct(majors).reverse().map((major) => ({ major, hosts: majors.filter((m) => m === major).length })),
    dataCenters: distinct(hosts.map((host) => host.dataCenter)),
    pools: distinct(hosts.flatMap((host) => host.pools)),
    ownTeams,
    teams: ownTeams ?? distinct(clusters.map((c) => c.team)),
    sizes: setting("console.sizes") ?? SIZES,
    ranges: setting("console.source_ranges") ?? [],
    repository: setting("backup_repository")?.url,
    defaults: {
      ranges: setting("defaults.source_ranges") ?? [],
      virtualIP: setting("defaults.virtual_ip") === true,
      profile: setting("defaults.tuning_profile"),
      memory: setting("defaults.memory") ?? "1Gi",
    },
    windows: setting("maintenance_windows"),
    hasZone: Boolean(setting("db_hosted_zone") || setting("dns.updates")?.address),
  };
}

/** Returns the installation's defaults if the daemon will add them to the draft; see node/features/defaults. */
export function defaultsFor(draft, { defaults }) {
  const excluding = ["spec.clone", "spec.standby", "spec.pgctl.import", "metadata.annotations.pgctl/defaults"];
  return draft.isNew && excluding.every((path) => draft.get(path) === undefined) ? defaults : { ranges: [] };
}

/** Returns the fields that a size sets. It has no CPU limit, which can make a busy primary appear unresponsive. */
export const sizeFields = ({ cpu, memory }) => ({
  "spec.resources.requests.cpu": cpu,
  "spec.resources.requests.memory": memory,
  "spec.resources.limits.memory": memory,
});

/** Returns what a size also sets in a new cluster. A volume cannot shrink later, and tuning would restart it. */
export const initialSizeFields = (size) => ({
  ...sizeFields(size),
  ...(size.volume && { "spec.volume.size": size.volume }),
  "spec.pgctl.tuning.profile": size.memory && "mixed",
});

/** Returns the manifest from which a new cluster starts: the newest version that three instances can run. */
export function newDocument({ versions, ownTeams, sizes, ranges }) {
  const instances = Math.min(3, Math.max(1, ...versions.map((v) => v.hosts)));
  const size = sizes.find((s) => s.default);
  const allowed = ranges.filter((r) => r.default).flatMap((r) => r.ranges);
  return Object.entries({
    "spec.teamId": ownTeams?.[0],
    "spec.numberOfInstances": instances,
    "spec.postgresql.version": versions.find((v) => v.hosts >= instances)?.major,
    "spec.volume.size": "10Gi",
    "spec.users": { app: [] },
    "spec.databases": { app: "app" },
    "spec.allowedSourceRanges": allowed.length > 0 ? distinct(allowed) : undefined,
    ...(size && initialSizeFields(size)),
  }).reduce((document, [path, value]) => setIn(document, path, value),
    { apiVersion: "acid.zalan.do/v1", kind: "postgresql" });
}
