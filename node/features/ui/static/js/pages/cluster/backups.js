import { plainTable } from "../../components/table.js";
import { card, empty, figure, muted, notice } from "../../components/widgets.js";
import { may, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime, duration, sentence } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { detail } from "../operations.js";
import { earlierBackups } from "./history.js";

const KINDS = { backup: "base backup", dump: "logical backup", drill: "restore drill", "delete-backup": "deletion" };

const COLUMNS = [
  { label: "ID", cell: (b) => b.id },
  { label: "Finished", cell: (b) => dateTime(b.finished) },
  { label: "Size", numeric: true, cell: (b) => bytes(b.size) },
  { label: "Stored", numeric: true, cell: (b) => bytes(b.stored) },
  { label: "Instance", class: "fill", cell: (b) => b.instance },
];

export const hasBackups = ({ spec }) => ![undefined, "none"].includes(spec.backup?.repository.url);

export function backupsTab(page, resource, actions) {
  const work = poll(page, 2000, async () => {
    const { operations } = await get(page, "/operations", { cluster: page.params.name, active: true });
    return operations.filter((op) => op.kind in KINDS);
  });
  function view() {
    const { name, spec, deleted, backups: state = {} } = resource.value.cluster;
    if (!hasBackups(resource.value.cluster)) {
      return notice("warn", "This cluster has no backups",
        h("a", { href: path`#/clusters/${name}/edit` }, "Set a repository"));
    }
    const { backups = [], dumps = [], last = {}, verified } = state;
    const { recoveryWindows: windows = [] } = resource.value.status;
    const hasDumps = spec.logicalBackup?.enabled || dumps.length > 0;
    return [
      h("div.stack",
        (work.value ?? []).map((op) =>
          notice("info", `A ${KINDS[op.kind]} is in progress`, op.instance, detail(op))),
        Object.entries(last).filter(([, outcome]) => outcome.error)
          .map(([kind, { error }]) => notice("bad", `The last ${KINDS[kind]} has failed`, sentence(error))),
        backups.filter((b) => b.unusable).slice(-3)
          .map((b) => notice("bad", `Backup ${b.id} is unusable`, b.unusable)),
        windows.slice(1).map((next, i) => notice("warn", "The recovery window has a gap",
          `No time between ${dateTime(windows[i].end.time)} and ${dateTime(windowStart(next))} can be restored`))),
      h("div.card.figures",
        figure("Restorable from", dateTime(windows[0] && windowStart(windows[0]))),
        figure("Restorable until", dateTime(windows.at(-1)?.end.time)),
        figure("Last backup", dateTime(backups.at(-1)?.finished)),
        figure("Last proven restore", verified ? dateTime(verified.finished) : "Never",
          verified ? `took ${duration(verified.seconds * 1000)}` : `run pgctl backup verify ${name}`)),
      list("Base backups",
        [muted(spec.backup.repository.url), may("operator") && !deleted && actions.backupButtons()], backups),
      hasDumps && list("Logical backups", null, dumps),
    ];
  }
  const earlier = earlierBackups(page);
  return { view: () => [view(), earlier()].flat() };
}

// The first whole second of a recovery window, as in api.DescribeWindows.
export const windowStart = ({ start }) => Math.floor(Date.parse(start.time) / 1000) * 1000 + 1000;

const list = (title, tools, rows) =>
  card(title, tools, rows.length ? plainTable(COLUMNS, rows.toReversed()) : empty("None yet."));
