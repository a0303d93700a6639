import { plainTable } from "../../components/table.js";
import { card, muted } from "../../components/widgets.js";
import { dateTime } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { sentence } from "../../lib/wording.js";

// As in model.SeriesEnd.
const ENDS = {
  restore: "Restore in place", undo: "Undone restore", upgrade: "Major upgrade", rollback: "Rolled back upgrade",
  repository: "Change of repository", purge: "Purge", loss: "Loss of the installation",
};

/** @param {API.BackupSeries} series */
function fate({ expiry, keptUntil, holds = [] }) {
  if (expiry?.error) return sentence("deleting expired files has failed: " + expiry.error);
  if (expiry) return "Deleting expired files";
  if (holds.length) return `Backup ${holds[0].backup} is held: ${holds[0].reason}`;
  return keptUntil ? "Kept until " + dateTime(keptUntil) : "";
}

/** @type {Column<{series: API.BackupSeries, period?: API.RecoveryWindow}>[]} */
const COLUMNS = [
  { label: "Restorable from", cell: ({ period }) => dateTime(period && Date.parse(period.start.time) + 1000) },
  { label: "Until", cell: ({ period }) => dateTime(period?.end.time) },
  { label: "PostgreSQL", numeric: true, cell: ({ series }) => String(series.version) },
  { label: "Repository", cell: ({ series }) => series.repository.url },
  { label: "Ended by", cell: ({ series }) => ENDS[series.endedBy] },
  { label: "Expiry", class: "fill", cell: ({ series }) => fate(series) },
];

/**
 * Returns a view of the periods that can be restored from before a restore, an upgrade or a change of repository.
 * @param {Page} page
 */
export function earlierBackups(page) {
  const all = poll(page, 10_000, () => get(page, "/backup-series", { cluster: page.params.name }));
  return () => {
    const rows = (all.value?.series ?? []).filter((series) => !series.purged)
      .toSorted((a, b) => Date.parse(b.ended) - Date.parse(a.ended))
      .flatMap((series) => (series.windows ?? [undefined]).toReversed().map((period) => ({ series, period })));
    return rows.length > 0 &&
      card("Earlier backups", muted(`pgctl backup list ${page.params.name}`), plainTable(COLUMNS, rows));
  };
}
