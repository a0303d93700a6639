import { plainTable } from "../../components/table.js";
import { card, empty, figure, muted, notice } from "../../components/widgets.js";
import { may, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime, duration, sentence } from "../../lib/format.js";

const ACTIONS = { create: "base backup", dump: "logical backup", verify: "restore drill", delete: "deletion" };

const COLUMNS = [
  { label: "ID", cell: (b) => b.id },
  { label: "Finished", cell: (b) => dateTime(b.finished) },
  { label: "Size", numeric: true, cell: (b) => bytes(b.size) },
  { label: "Stored", numeric: true, cell: (b) => bytes(b.stored) },
  { label: "Instance", class: "fill", cell: (b) => b.instance },
];

export const hasBackups = ({ spec }) => ![undefined, "none"].includes(spec.backup?.repository.url);

export function backupsTab(page, resource, actions) {
  function view() {
    const { name, spec, deleted, backups: state = {} } = resource.value.cluster;
    if (!hasBackups(resource.value.cluster)) {
      return notice("warn", "This cluster has no backups",
        h("a", { href: path`#/clusters/${name}/edit` }, "Set a repository"));
    }
    const { backups = [], dumps = [], ended = [], task, verified } = state;
    const hasDumps = spec.logicalBackup?.enabled || dumps.length > 0;
    return [
      h("div.stack",
        task && notice("info", `A ${label(task)} is in progress`, task.instance, task.progress),
        ended.filter((t) => t.error).map((t) => notice("bad", `The last ${label(t)} has failed`, sentence(t.error)))),
      h("div.card.figures",
        figure("Restorable from", dateTime(backups[0] && windowStart(backups[0]))),
        figure("Last backup", dateTime(backups.at(-1)?.finished)),
        figure("Last proven restore", verified ? dateTime(verified.finished) : "Never",
          verified ? `took ${duration(verified.seconds * 1000)}` : `run pgctl backup verify ${name}`)),
      list("Base backups",
        [muted(spec.backup.repository.url), may("operator") && !deleted && actions.backupButtons()], backups),
      hasDumps && list("Logical backups", null, dumps),
    ];
  }
  return { view };
}

const label = (task) => ACTIONS[task.action] ?? task.action;

// The first whole second after the backup, as in model.BaseBackup.WindowStart.
export const windowStart = (backup) => Math.floor(Date.parse(backup.finished) / 1000) * 1000 + 1000;

const list = (title, tools, rows) =>
  card(title, tools, rows.length ? plainTable(COLUMNS, rows.toReversed()) : empty("None yet."));
