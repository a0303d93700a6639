// The destructive commits of a cluster, on a timeline of its recovery window, each with a button that undoes it.

import { plainTable } from "../../components/table.js";
import { badge, card, empty, errorNotice, loaded, muted, notice, segments } from "../../components/widgets.js";
import { may, path, request } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { sentence } from "../../lib/wording.js";
import { detail } from "../operations.js";
import { hasBackups } from "./backups.js";

/** @type {Record<API.DataChange["kind"], [label: string, tone: string]>} */
const KINDS = {
  "drop-database": ["Dropped database", "bad"], "drop-schema": ["Dropped schema", "bad"],
  "drop-table": ["Dropped table", "bad"], truncate: ["Truncated", "bad"],
  delete: ["Deleted rows", "warn"], update: ["Updated rows", "warn"],
};
const PERIODS = [["1h", "1 hour"], ["24h", "1 day"], ["168h", "7 days"], ["720h", "30 days"]];
const OUTCOMES = { succeeded: "good", failed: "bad", canceled: "warn" };

/**
 * As api.DataChange.Describe.
 * @param {API.DataChange} c
 */
const objectOf = (c) => (c.unnamed ? `name unknown (${c.unnamed})` : c.object ?? c.database);

/** @type {Column<API.DataChange>[]} */
const COLUMNS = [
  { label: "Committed", cell: (c) => h("span", { title: c.id }, dateTime(c.time)) },
  { label: "Change", cell: (c) => badge(...KINDS[c.kind]) },
  { label: "Database", cell: (c) => c.database },
  { label: "Object", cell: objectOf },
  { label: "Rows", numeric: true, cell: (c) => c.rows?.toLocaleString("en") },
  { label: "By", cell: ({ session: s }) => s && [s.user, s.application, s.client].filter(Boolean).join(" · ") },
  { label: "Statement", class: "fill", cell: (c) => c.session?.statement },
];

/** @type {Tab} */
export function changesTab(page, resource, actions) {
  const { name } = page.params;
  let since = "24h";
  /**
   * Each request reads WAL on the primary's host.
   * @type {Resource<API.DataChanges>}
   */
  const list = poll(page, () => (list.value?.unread ? 0 : 15_000), () =>
    hasBackups(resource.value.cluster) ? get(page, "/clusters/{name}/changes", { name, since }, 25_000) : undefined);
  const restores = poll(page, 1000, async () => {
    const { operations } = await get(page, "/operations", { cluster: name });
    return operations.filter((op) => op.object).slice(-3).toReversed();
  });
  const scripts = new Map(); // the URLs of SQL files that are not empty, by operation
  /** @param {API.Operation} op */
  function scriptLink({ id, instance, result }) {
    if (result && may("operator") && !scripts.has(id)) {
      scripts.set(id, "");
      const params = { name: instance, id };
      request("GET", "/instances/{name}/operations/{id}/sql", { params, blob: true }).then((file) => {
        if (file.size > 0) scripts.set(id, URL.createObjectURL(file));
        page.update();
      }, () => {}); // its instance may be gone
    }
    const href = scripts.get(id);
    return href && h("a", { href, download: `restore-${id}.sql` }, "Download what is left to do");
  }
  function choose(period) {
    since = period;
    list.refresh();
    page.update();
  }
  /** @type {Column<API.DataChange>} */
  const undo = { label: "", cell: (c) => (c.database ? actions.undoButton(c) : "") };
  /** @param {API.DataChanges} list */
  const content = ({ changes, unread, more, begins, problems = [] }) => [
    problems.map((problem) => notice("warn", "The list is incomplete", sentence(problem))),
    timeline(resource.value.status.recoveryWindows ?? [], changes, Date.now() - parseInt(since) * 3_600_000),
    changes.length > 0 && plainTable(may("operator") ? [...COLUMNS, undo] : COLUMNS, changes),
    unread ? empty(`Reading WAL${unread > 1 ? `: ${bytes(unread)} left` : "…"}`) :
      changes.length + problems.length === 0 && empty("Nothing was dropped, truncated or changed in bulk."),
    more && empty("There are more; choose a shorter period."),
    begins && !unread && !more && empty(`The list begins at ${dateTime(begins)}, when the oldest backup ended.`),
  ];
  const view = () => hasBackups(resource.value.cluster) ? [
    (restores.value ?? []).map((op) =>
      notice(OUTCOMES[op.phase] ?? "info", `Restore of ${op.target}: ${op.phase}`, detail(op), op.error?.hint,
        scriptLink(op))),
    card("Destructive commits", segments("Period", PERIODS, since, choose), loaded(list, content),
      list.error?.code === "unavailable" &&
        empty("This list needs the primary's host. The Backups tab shows which times can be restored.")),
  ] : notice("warn", "Nothing can be undone without backups",
    h("a", { href: path`#/clusters/${name}/edit` }, "Set a repository"));
  return { view };
}

/**
 * The recovery windows as bars, and the changes as marks, from a time or the oldest window until now.
 * @param {API.RecoveryWindow[]} windows
 * @param {API.DataChange[]} changes
 */
function timeline(windows, changes, since) {
  const from = Math.max(since, windows[0] ? Date.parse(windows[0].start.time) : since);
  const to = Date.now();
  const share = (time) => Math.min(Math.max((Date.parse(time) - from) / (to - from), 0), 1) * 100;
  return h("div.timeline",
    h("div.track", { role: "img", "aria-label": "The recovery window and the changes in it" },
      windows.map(({ start, end }) => h("span.window", {
        title: `Restorable from ${dateTime(start.time)} to ${dateTime(end.time)}`,
        style: { left: `${share(start.time)}%`, right: `${100 - share(end.time)}%` },
      })),
      changes.map((c) => h("span.tick", {
        class: KINDS[c.kind][1], title: `${dateTime(c.time)}: ${KINDS[c.kind][0]} ${objectOf(c)}`,
        style: { left: `${share(c.time)}%` },
      }))),
    muted(dateTime(from)), muted("now"));
}

/**
 * The action, as in dialog.js, that brings back what a change has destroyed.
 * @type {(change: API.DataChange) => Action<{loading: Promise<void>, proposal: API.RestorePlan, error: APIError}>}
 */
export const undoChange = (change) => ({ cluster }, values, set) => {
  const table = change.kind === "drop-schema" ? undefined : change.object;
  const body = { before: change.id, database: change.database, table };
  const params = { name: cluster.name };
  values.loading ??= request("POST", "/clusters/{name}/restore", { params, body: { ...body, dryRun: true } })
    .then(set("proposal"), set("error"));
  const { proposal, error } = values;
  return {
    title: `Bring back ${table ?? change.database}`, label: "Restore", disabled: !proposal,
    body: [
      errorNotice(error),
      proposal && [h("p", sentence(proposal.summary)), h("ol", proposal.steps.map((step) => h("li", sentence(step))))],
    ],
    run: (post) => post("/clusters/{name}/restore", body).then(() => "the restore has begun"),
  };
};
