import { h } from "../lib/dom.js";
import { bytes, number } from "../lib/format.js";
import { meter } from "./widgets.js";

const USES = {
  "data": "Data",
  "wal": "WAL since recent checkpoints",
  "unarchived-wal": "WAL that is not archived",
  "standby-wal": "WAL kept for other instances",
  "slot-wal": "WAL kept for a slot",
  "temporary": "Temporary files",
  "logs": "Logs",
  "set-aside": "Set-aside directories",
  "jobs": "Drills and other jobs",
  "clones": "Thin clones",
  "reserve": "Reserve",
  "state": "State and history of pgctl",
  "volumes": "Volumes",
  "other-clusters": "Other clusters",
  "foreign": "Files that are not pgctl's",
};

/** Rounds up, as df does. */
const percentUsed = (total, free) => (total > 0 ? 100 - Math.floor((100 * free) / total) : 0);

/** @param {API.DiskUsage} disk */
export const bytePercent = (disk) => percentUsed(disk.sizeBytes, disk.freeBytes);
/** @param {API.DiskUsage} disk */
export const inodePercent = (disk) => percentUsed(disk.inodes, disk.freeInodes);
/** @param {API.DiskUsage} disk */
export const lacksInodes = (disk) => disk.low && inodePercent(disk) > bytePercent(disk);

/**
 * Describes what takes the space of a disk, largest first.
 * @param {API.DiskUsage} disk
 */
export function diskUses(disk) {
  /** @param {API.DiskUse} use */
  const amount = (use) => (lacksInodes(disk) ? `${number(use.files)} inodes` : bytes(use.bytes));
  return (disk.uses ?? []).map((use) => `${USES[use.kind] ?? use.kind}: ${amount(use)}`);
}

/**
 * A bar and a text with the use of a disk: that of its inodes if they run out first.
 * @param {API.DiskUsage} disk
 */
export function diskMeter(disk, label = "") {
  const percent = lacksInodes(disk) ? inodePercent(disk) : bytePercent(disk);
  const total = lacksInodes(disk) ? "inodes" : bytes(disk.sizeBytes);
  const title = [disk.mount, ...diskUses(disk)].join("\n");
  return [meter(percent / 100, disk.low ? "bad" : "info"), h("span", { title }, `${label}${percent}% of ${total}`)];
}
