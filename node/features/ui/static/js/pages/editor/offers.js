// What the hosts can do for a manifest. This only decides what the form offers; the daemon's plan has the last word.

import { getIn } from "../../lib/document.js";
/** @import { DraftState } from "./draft.js" */
/** @import { Installation, Size } from "./installation.js" */

const MAX_INSTANCES = 9;

export const distinct = (values) => [...new Set(values.filter(Boolean))].sort();

/** Returns the number that a quantity such as "500m" or "2Gi" stands for, or 0 if it is missing or malformed. */
function amount(quantity) {
  const [, digits = 0, prefix, binary] = String(quantity).match(/^([\d.]+)(?:([mkKMGTP])(i)?)?$/) ?? [];
  if (prefix === "m") return Number(digits) / 1000;
  const power = prefix ? "KMGTP".indexOf(prefix.toUpperCase()) + 1 : 0;
  return Number(digits) * (binary ? 1024 : 1000) ** power;
}

/** @param {HostWithRoom} host */
export const versionsOn = (host) => distinct(host.postgres?.map((v) => String(v.major)) ?? []);

/**
 * As model.Host.PoolFor.
 * @param {HostWithRoom} host
 */
function poolOn(host, pool) {
  if (host.pools?.includes(pool)) return pool;
  return host.enforcingPools?.includes("default") ? "default" : "";
}

/**
 * Returns the bytes that a volume in pool can still reserve on host.
 * @param {HostWithRoom} host
 */
const storageLeft = (host, pool) => host.room?.pools?.find((p) => p.name === poolOn(host, pool))?.left ?? Infinity;

// As placement.Demand.
function reserved(document, resource) {
  const declared = (kind) => getIn(document, `spec.resources.${kind}.${resource}`);
  return getIn(document, "spec.numberOfInstances") > 0 ? amount(declared("requests") ?? declared("limits")) : 0;
}

/**
 * Returns the choices that leave enough hosts for a document. An existing cluster also has base, its stored document,
 * and placed, the names of its hosts. An unreachable host counts, because it is expected back.
 * @param {DraftState} state
 * @param {Installation} installation
 */
export function offersFor({ document, base, placed = [], oldestVersion = 0 }, { hosts: all }) {
  const instances = getIn(document, "spec.numberOfInstances");
  const version = String(getIn(document, "spec.postgresql.version"));
  const pool = getIn(document, "spec.volume.storageClass");
  const places = getIn(document, "spec.pgctl.placement.dataCenters");

  /** @param {HostWithRoom} host */
  const isOwn = (host) => placed.includes(host.name);
  const hasVersion = (host) => versionsOn(host).includes(version);
  /** @param {HostWithRoom} host */
  const hasPool = (host) => !pool || host.pools?.includes(pool) || all.every((other) => !other.pools);
  /** @param {HostWithRoom} host */
  const isInPlace = (host) => !places || places.includes(host.dataCenter);
  const hostsThat = (...tests) =>
    all.filter((host) => isOwn(host) || (!host.drained && !host.witness && tests.every((test) => test(host))));
  const hosts = hostsThat(hasVersion, hasPool, isInPlace);

  // Too many instances are a problem of their own, which must not hide every other choice.
  const needed = Math.max(1, Math.min(instances, hosts.length));
  /** @param {(host: HostWithRoom) => unknown} test */
  const enough = (test, among = hosts) => among.filter(isOwn).every(test) && among.filter(test).length >= needed;
  /** @param {(host: HostWithRoom) => string[]} valuesOn */
  const common = (valuesOn, among) =>
    distinct(among.flatMap(valuesOn)).filter((value) => enough((host) => valuesOn(host).includes(value), among));

  /**
   * @param {HostWithRoom} host
   * @param {Size} size
   */
  function hasRoom(host, { cpu, memory, volume }) {
    const held = (resource) => (isOwn(host) ? reserved(base, resource) : 0);
    /** @param {API.Allotment} allotment */
    const left = (allotment) => Math.max(0, allotment?.left ?? Infinity);
    return amount(cpu) <= left(host.room?.cpu) / 1000 + held("cpu") &&
      amount(memory) <= left(host.room?.memory) + held("memory") &&
      (Boolean(base) || !volume || amount(volume) <= storageLeft(host, pool));
  }

  return {
    hosts,
    maxInstances: Math.min(hosts.length, MAX_INSTANCES),
    versions: common(versionsOn, hostsThat(hasPool, isInPlace)).filter((v) => Number(v) >= oldestVersion).reverse(),
    pools: common((host) => host.pools ?? [], hostsThat(hasVersion, isInPlace)),
    dataCenters: distinct(hostsThat(hasVersion, hasPool).map((host) => host.dataCenter)),
    standbys: instances > 1,
    pooler: enough((host) => host.pgbouncer),
    virtualIPs: enough((host) => host.virtualIPs),
    autoGrow: enough((host) => host.enforcingPools?.includes(poolOn(host, pool))),
    fits: (size) => enough((host) => hasRoom(host, size)),
  };
}
