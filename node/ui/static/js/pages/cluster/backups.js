import { plainTable } from "../../components/table.js";
import { card, empty, figure, muted, notice } from "../../components/widgets.js";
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

export function backupsTab(page, resource) {
  function view() {
    const { name, spec, backups: state = {} } = resource.value.cluster;
    const url = spec.backup?.repository.url;
    if (!url || url === "none") {
      return notice("warn", "This cluster has no backups", "Set spec.pgctl.backup.repository in its manifest.");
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
      list("Base backups", muted(url), backups),
      hasDumps && list("Logical backups", null, dumps),
    ];
  }
  return { view };
}

const label = (task) => ACTIONS[task.action] ?? task.action;

// The first whole second after the backup, as in model.BaseBackup.WindowStart.
const windowStart = (backup) => Math.floor(Date.parse(backup.finished) / 1000) * 1000 + 1000;

const list = (title, tools, rows) =>
  card(title, tools, rows.length ? plainTable(COLUMNS, rows.toReversed()) : empty("None yet."));
