// The hosts, presets and defaults of the installation, and the manifest from which a new cluster starts.

import { session } from "../../lib/api.js";
import { setIn } from "../../lib/document.js";
import { get } from "../../lib/poll.js";
import { distinct, offersFor, versionsOn } from "./offers.js";
/** @import { Draft } from "./draft.js" */

/**
 * Size and RangePreset are as in presets.go.
 * @typedef {{name?: string, cpu?: string, memory?: string, volume?: string, default?: boolean}} Size
 * @typedef {{name: string, ranges: string[], default?: boolean}} RangePreset
 * @typedef {Awaited<ReturnType<typeof loadInstallation>>} Installation
 */

// These apply until an admin changes the setting console.sizes.
const SIZES = [
  { name: "Small", cpu: "1", memory: "2Gi" },
  { name: "Medium", cpu: "2", memory: "8Gi" },
  { name: "Large", cpu: "8", memory: "32Gi" },
];

const VOLUMES = ["10Gi", "5Gi", "2Gi", "1Gi"]; // a new cluster gets the first that fits

export async function loadInstallation(page) {
  const [{ hosts }, { hosts: rooms }, { settings }, { clusters }, { classes }, caller] = await Promise.all([
    get(page, "/hosts"),
    get(page, "/capacity"),
    get(page, "/settings"),
    get(page, "/clusters"),
    get(page, "/classes"),
    get(page, "/login/caller"),
  ]);
  session.caller = caller;
  /** @returns {any} openapi.yaml does not describe the values of settings */
  const setting = (key) => settings.find((s) => s.key === key)?.value;
  const ownTeams = caller.team?.split(",");
  return {
    hosts: hosts.map((host) => ({ ...host, room: rooms.find((room) => room.name === host.name) })),
    ownTeams,
    teams: ownTeams ?? distinct(clusters.map((c) => c.team)),
    classes,
    /** @type {Size[]} */
    sizes: setting("console.sizes") ?? SIZES,
    /** @type {RangePreset[]} */
    ranges: setting("console.source_ranges") ?? [],
    repository: /** @type {API.Repository} */ (setting("backup_repository"))?.url,
    defaults: {
      ranges: setting("defaults.source_ranges") ?? [],
      virtualIP: setting("defaults.virtual_ip") === true,
      profile: setting("defaults.tuning_profile"),
      memory: setting("defaults.memory") ?? "1Gi",
    },
    windows: setting("maintenance_windows"),
    hasZone: Boolean(setting("db_hosted_zone") || /** @type {{address?: string}} */ (setting("dns.updates"))?.address),
  };
}

/**
 * Returns the installation's defaults if the daemon will add them to the draft; see node/features/defaults.
 * @type {(draft: Draft, installation: Installation) => Partial<Installation["defaults"]>}
 */
export function defaultsFor(draft, { defaults }) {
  const excluding = ["spec.clone", "spec.standby", "spec.pgctl.import", "metadata.annotations.pgctl/defaults"];
  return draft.isNew && excluding.every((path) => draft.get(path) === undefined) ? defaults : { ranges: [] };
}

/**
 * Returns the fields that a size sets. It has no CPU limit, which can make a busy primary appear unresponsive.
 * @param {Size} size
 */
export const sizeFields = ({ cpu, memory }) => ({
  "spec.resources.requests.cpu": cpu,
  "spec.resources.requests.memory": memory,
  "spec.resources.limits.memory": memory,
});

/**
 * Returns what a size also sets in a new cluster. A volume cannot shrink later, and tuning would restart it.
 * @param {Size} size
 */
export const initialSizeFields = (size) => ({
  ...sizeFields(size),
  ...(size.volume && { "spec.volume.size": size.volume }),
  "spec.pgctl.tuning.profile": size.memory && "mixed",
});

const withFields = (document, fields) =>
  Object.entries(fields).reduce((result, [path, value]) => setIn(result, path, value), document);

/**
 * Returns the manifest from which a new cluster starts: the newest version that three instances can run.
 * @param {Installation} installation
 */
export function newDocument(installation) {
  const { hosts, ownTeams, sizes, ranges } = installation;
  const installed = hosts.filter((host) => !host.drained && !host.witness).flatMap(versionsOn);
  const hostsWith = (version) => installed.filter((v) => v === version).length;
  const versions = distinct(installed);
  const instances = Math.min(3, Math.max(1, ...versions.map(hostsWith)));
  const document = withFields({ apiVersion: "acid.zalan.do/v1", kind: "postgresql" }, {
    "spec.teamId": ownTeams?.[0],
    "spec.numberOfInstances": instances,
    "spec.postgresql.version": versions.findLast((version) => hostsWith(version) >= instances),
  });

  const { fits } = offersFor({ document }, installation);
  const size = sizes.find((s) => s.default && fits(s));
  const allowed = ranges.filter((r) => r.default).flatMap((r) => r.ranges);
  return withFields(document, {
    "spec.volume.size": VOLUMES.find((volume) => fits({ volume })) ?? VOLUMES.at(-1),
    "spec.users": { app: [] },
    "spec.databases": { app: "app" },
    "spec.allowedSourceRanges": allowed.length > 0 ? distinct(allowed) : undefined,
    ...(size && initialSizeFields(size)),
  });
}
