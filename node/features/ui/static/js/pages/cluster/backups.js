import { plainTable } from "../../components/table.js";
import { badge, card, empty, figure, muted, notice } from "../../components/widgets.js";
import { may, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, count, dateMinute, dateTime, duration } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { sentence } from "../../lib/wording.js";
import { detail } from "../operations.js";
import { earlierBackups } from "./history.js";

const KINDS = {
  backup: "base backup", dump: "logical backup", drill: "restore drill", "delete-backup": "deletion", scrub: "scrub",
};

/** @type {Column<API.BaseBackup | API.Dump>[]} */
const COLUMNS = [
  { label: "ID", cell: (b) => b.id },
  { label: "Finished", cell: (b) => dateTime(b.finished) },
  { label: "Size", numeric: true, cell: (b) => bytes(b.size) },
  { label: "Stored", numeric: true, cell: (b) => bytes(b.stored) },
  { label: "Instance", class: "fill", cell: (b) => b.instance },
];

/**
 * As model.BaseBackup.Verdict.
 * @type {(b: API.BaseBackup) => Partial<API.Verdict>}
 */
const verdict = (b) => (b.unusable ? { reason: b.unusable } : b.checked ?? {});

const UNPROVEN = "It has not been tested yet. No damage is known.";

/** @param {Partial<API.Verdict>} verdict */
function verdictBadge({ at = "", reason = "" }) {
  if (reason) return badge("Bad", "bad");
  return at ? badge(`Proven ${dateMinute(at)}`, "good") : h("span", { title: UNPROVEN }, badge("Unproven"));
}

/**
 * @param {API.BaseBackup} b
 * @param {string} [suspicion]
 */
function backupBadge(b, suspicion) {
  if (suspicion) return h("span", { title: sentence(suspicion) }, badge("Suspect", "warn"));
  return verdictBadge(verdict(b));
}

/** @type {Column<API.BaseBackup>[]} */
const BASE_COLUMNS = [
  ...COLUMNS,
  { label: "Read", cell: (b) => (b.fullReadReason ? `All, because ${b.fullReadReason}` : bytes(b.read ?? b.size)) },
];

/**
 * @param {API.BaseBackup} b
 * @param {API.LongTerm} longTerm
 */
function whyKept(b, longTerm) {
  if (b.keep) return "Until deleted";
  if (longTerm) return `Until ${longTerm.until.slice(0, 10)} (${longTerm.rule})`;
  return b.extra ? "Extra, for the restore time" : "";
}

/**
 * As model.Instance.LastScrub.
 * @type {(i: API.InstanceDetail) => Partial<API.Scrub>}
 */
const lastScrub = (i) => (i.scrub?.incarnation === i.incarnation ? i.scrub : {});

// As model.Instance.Verdict.
function instanceVerdict(i) {
  const { finished, damage, dispute } = lastScrub(i);
  return dispute ? {} : { at: finished, reason: damage };
}

/** @param {Partial<API.Scrub>} scrub */
const scrubResult = ({ finished, damage, dispute }) =>
  damage ?? dispute ?? (finished ? "No damage found" : UNPROVEN);

/** @type {Column<API.InstanceDetail>[]} */
const SCRUB_COLUMNS = [
  { label: "Instance", cell: (i) => i.name },
  { label: "Last read", cell: (i) => (lastScrub(i).finished ? dateTime(lastScrub(i).finished) : "Never") },
  { label: "Verdict", cell: (i) => verdictBadge(instanceVerdict(i)) },
  { label: "Result", class: "wrap", cell: (i) => scrubResult(lastScrub(i)) },
];

/** @param {API.Cluster} cluster */
export const hasBackups = ({ spec }) => ![undefined, "none"].includes(spec.backup?.repository.url);

/**
 * Says when a kind of operation is due, or returns undefined if it has no schedule.
 * @param {API.StatusResponse} status
 */
export function nextRun({ nextRuns = [] }, kind, repository = "first") {
  const run = nextRuns.find((r) => r.kind === kind && (r.repository ?? "first") === repository);
  return run && `next ${KINDS[kind]} ${run.at ? dateMinute(run.at) : "now"}`;
}

/** @type {Tab} */
export function backupsTab(page, resource, actions) {
  const work = poll(page, 2000, async () => {
    const { operations } = await get(page, "/operations", { cluster: page.params.name, active: true });
    return operations.filter((op) => op.kind in KINDS);
  });
  const listed = poll(page, 5000, async () => {
    const isOn = resource.value && hasBackups(resource.value.cluster);
    return isOn ? get(page, "/clusters/{name}/backups", { name: page.params.name }) : undefined;
  });
  /** @type {Column<API.BaseBackup>[]} */
  const shown = [
    ...BASE_COLUMNS,
    { label: "Verdict", cell: (b) => backupBadge(b, listed.value?.suspects?.[b.id]) },
    { label: "Kept", cell: (b) => whyKept(b, listed.value?.longTerm?.[b.id]) },
  ];
  function view() {
    const { name, spec, deleted, status } = resource.value.cluster;
    const { first: state, second: secondState } = status.data?.backups ?? {};
    if (!hasBackups(resource.value.cluster)) {
      return notice("warn", "This cluster has no backups",
        h("a", { href: path`#/clusters/${name}/edit` }, "Set a repository"));
    }
    const { recoveryWindows, secondRecoveryWindows, restoreTime, secondRestoreTime } = resource.value.status;
    const dumps = state?.dumps ?? [];
    const mayAct = may("operator") && !deleted;
    const buttons = mayAct && actions.backupButtons();
    const columns = mayAct ? [...shown, { label: "Restore drill", cell: actions.drillButton }] : shown;
    const next = (kind, repository) => muted(nextRun(resource.value.status, kind, repository));
    const second = spec.backup.second?.repository.url;
    return [
      h("div.stack",
        (work.value ?? []).map((op) =>
          notice("info", `A ${KINDS[op.kind]} is in progress`, op.instance, detail(op)))),
      ...repository([muted(spec.backup.repository.url), buttons], columns, name, state, restoreTime, recoveryWindows),
      card("Schedule and retention", mayAct && h("a.button", { href: path`#/clusters/${name}/edit` }, "Change…"),
        policy(spec.backup, resource.value.status)),
      (spec.logicalBackup?.enabled || dumps.length > 0) && list("Logical backups", next("dump"), COLUMNS, dumps),
      ...(second ? [h("h2", "Second repository"),
        ...repository([next("backup", "second"), muted(second)], columns, `${name} --second`, secondState,
          secondRestoreTime, secondRecoveryWindows)] : []),
      card("Page checks", [next("scrub"), mayAct && actions.scrubButton()],
        plainTable(SCRUB_COLUMNS, resource.value.instances)),
    ];
  }
  const earlier = earlierBackups(page);
  return { view: () => [view(), earlier()].flat() };
}

/**
 * The defaults are those of model.Backup.
 * @param {API.Backup} backup
 */
function policy(backup, status) {
  const { schedule, verifySchedule, keep, keepDays, keepMonthly, keepYearly, maxDataLoss, maxRestoreTime } = backup;
  const cron = (expression) => [h("code", expression), muted(" cron, UTC")];
  const kept = [keep && count(keep, "backup"), keepDays && count(keepDays, "day")].filter(Boolean);
  const longTerm = [
    keepMonthly && `monthly for ${count(keepMonthly, "month")}`,
    keepYearly && `yearly for ${count(keepYearly, "year")}`,
  ].filter(Boolean);
  return h("div.figures",
    figure("Base backups", schedule ? cron(schedule) : "Daily", nextRun(status, "backup")),
    figure("Retention", kept.length ? `At least ${kept.join(" and ")}` : "At least 7 backups and 7 days",
      longTerm.join(", ")),
    figure("Restore drills", verifySchedule ? cron(verifySchedule) : "Not scheduled", nextRun(status, "drill")),
    maxRestoreTime && figure("A restore may take", duration(maxRestoreTime / 1e6)),
    figure("Commits are archived within", duration((maxDataLoss ?? 60e9) / 1e6)));
}

/** @param {API.FileChecks} files */
function packFigure({ packs, since, unread, error }) {
  const counts = Object.entries(packs).filter(([, n]) => n).map(([state, n]) => `${n} ${state}`);
  const reading = unread ? `${unread} files wait to be read back` : `all read back since ${dateMinute(since)}`;
  return figure("Backup files", counts.join(", "), error ? "reading back has failed" : reading);
}

/**
 * The problems, figures and base backups of one repository. target names it in a command.
 * @param {API.BackupState} state
 * @param {API.RestoreTime} restoreTime
 * @param {API.RecoveryWindow[]} windows
 */
function repository(tools, columns, target, state, restoreTime, windows = []) {
  const { backups = [], holds = [], last = {}, verified, files } = state ?? {};
  return [
    h("div.stack",
      Object.entries(last).filter(([, outcome]) => outcome.error)
        .map(([kind, { error }]) => notice("bad", `The last ${KINDS[kind]} has failed`, sentence(error))),
      backups.filter((b) => verdict(b).reason).slice(-3)
        .map((b) => notice("bad", `Backup ${b.id} is unusable`, verdict(b).reason)),
      (files?.flaws ?? []).map((flaw) => notice("bad", "A file in the repository is bad", flaw)),
      holds.map(({ backup, wal, reason }) =>
        notice("info", `Backup ${backup} is held beyond the retention${wal ? ", with the later WAL" : ""}`, reason)),
      windows.slice(1).map((next, i) => notice("warn", "The recovery window has a gap",
        `No time between ${dateTime(windows[i].end.time)} and ${dateTime(windowStart(next))} can be restored`))),
    h("div.card.figures",
      figure("Restorable from",
        dateTime(windows[0] && Math.min(windowStart(windows[0]), Date.parse(windows[0].end.time)))),
      figure("Restorable until", dateTime(windows.at(-1)?.end.time)),
      figure("Last backup", dateMinute(backups.at(-1)?.finished)),
      restoreTime && figure("A restore takes", `About ${duration(Math.round(restoreTime.seconds) * 1000)}`,
        restoreTime.measured ? "as measured by drills" : "not measured yet"),
      files?.packs && packFigure(files),
      figure("Last proven restore", verified ? dateMinute(verified.finished) : "Never",
        verified ? `took ${duration(verified.seconds * 1000)}` : `run pgctl backup verify ${target}`)),
    list("Base backups", tools, columns, backups),
  ];
}

/**
 * The first whole second of a recovery window, as in api.DescribeWindows.
 * @param {API.RecoveryWindow} window
 */
export const windowStart = ({ start, end }) =>
  Math.min(Math.floor(Date.parse(start.time) / 1000) * 1000 + 1000, Date.parse(end.time));

const list = (title, tools, columns, rows) =>
  card(title, tools, rows.length ? plainTable(columns, rows.toReversed()) : empty("None yet."));
