// The process table, and the dialog that shows, cancels and terminates a process.

import { icon } from "../../components/icons.js";
import { plainTable, Table } from "../../components/table.js";
import {
  badge, card, codeBlock, dialog, errorNotice, matcher, muted, notice, searchBox, toggle,
} from "../../components/widgets.js";
import { may, request } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime, duration, MISSING, number, percent, rate } from "../../lib/format.js";
import { sentence } from "../../lib/wording.js";
import { lockTree } from "./locks.js";
/** @import { ProcessRow } from "./locks.js" */
/** @import { Player } from "./player.js" */

const MAX_INDENT = 6;
const HEAVY_IO = 10 << 20; // bytes per second
const HEAVY_CPU = 25; // percent
const LASTING_WAIT_MS = 1000; // shorter waits for locks are routine, and would make the page jump
const MAX_LOCK_ROWS = 6;
const LOCK_COLUMNS = ["PID", "Lock", "State", "Age", "User", "Query"];

/**
 * A process without a type has not been seen by SQL yet, and may well be a backend.
 * @param {API.Process} p
 */
const isBackend = (p) => !p.type || p.type === "client backend" || p.type === "parallel worker";
/** @param {API.Process} p */
const isIdle = (p) => p.state === "idle" && !p.utime && !p.stime && !p.read && !p.write;
/** @param {API.Process} p */
const waitEvent = (p) => p.waitEvent && `${p.waitEventType}: ${p.waitEvent}`;
/** @param {API.Process} p */
const blockers = (p) => (p.blockedBy ?? []).map((pid) => pid || "prepared xact");

/**
 * A numeric column that highlights large values and dims zeros. While all are zero, it leaves its room to the query.
 * @param {keyof API.Process} field
 */
function usage(label, title, field, format, heavy) {
  function cell(process) {
    const value = process[field];
    if (value == null) return null;
    return h("span", { class: value >= heavy ? "heavy" : value === 0 && "zero" }, format(value));
  }
  return { label, title, numeric: true, class: field, value: (p) => p[field], isUsed: (p) => p[field], cell };
}

/** @returns {Column<ProcessRow>[]} */
function columns(open) {
  /** @param {ProcessRow} p */
  const pid = (p) => h("span.tree", { style: { "--depth": Math.min(Math.max(p.depth - 1, 0), MAX_INDENT) } },
    p.depth > 0 && icon("branch"), h("button.row-link", { onclick: () => open(p) }, p.pid));
  /** @param {ProcessRow} p */
  const lock = (p) => {
    const [first, ...others] = blockers(p);
    if (first) return badge([`waits for ${first}`, others.length > 0 && ` +${others.length}`], "warn");
    return p.blocks > 0 ? badge([icon("lock"), `blocks ${p.blocks}`], "bad") : "";
  };
  return [
    { label: "PID", class: "pid", value: (p) => p.pid, cell: pid },
    { label: "Lock", cell: lock, isUsed: (p) => p.blockedBy || p.blocks > 0 },
    { label: "Type", class: "short", value: (p) => p.type?.replace("client backend", "backend") },
    { label: "State", value: (p) => p.state, cell: (p) => p.state?.replace("transaction", "xact") },
    usage("utime", "CPU in user mode, in percent of one core", "utime", percent, HEAVY_CPU),
    usage("stime", "CPU in the kernel, in percent of one core", "stime", percent, HEAVY_CPU),
    usage("Read", "Read from storage", "read", rate, HEAVY_IO),
    usage("Write", "Written to storage", "write", rate, HEAVY_IO),
    usage("Memory", "Private memory (RssAnon), without shared buffers", "privateMemory", bytes, 1 << 30),
    { ...usage("Age", "Age of the transaction", "transactionAgeMs", duration, 300_000), isUsed: undefined },
    { label: "Wait event", class: "short", value: waitEvent },
    { label: "Database", class: "short", value: (p) => p.database },
    { label: "User", class: "short", value: (p) => p.user },
    { label: "Application", class: "short secondary", value: (p) => p.application, isUsed: (p) => p.application },
    { label: "Client", class: "short secondary", value: (p) => p.client },
    { label: "Query", class: "fill", value: (p) => p.query, cell: (p) => p.query && h("code", p.query) },
  ];
}

/** @param {Page} page */
export function processList(page, player) {
  const show = { nonBackends: false, idle: false };
  const set = (name) => (value) => {
    show[name] = value;
    page.update();
  };
  let selected; // the dialog's view
  const close = () => {
    selected = undefined;
    page.update();
  };
  const open = (p) => {
    selected = processDialog(page, player, p, close);
    page.update();
  };
  const table = new Table(page, columns(open), {
    key: (p) => p.pid, sortBy: "Age", empty: "No process matches. Idle sessions and non-backends have switches above.",
    rowClass: (p) => (p.blockedBy ? "blocked" : p.blocks > 0 && "blocker"),
  });

  /** @param {Partial<API.Sample>} sample */
  function view({ processes, connections: c }) {
    const { search } = page.query;
    const matches = matcher(search);
    const rows = lockTree(table.sorted(processes ?? []), (p) =>
      (isBackend(p) ? show.idle || search || !isIdle(p) : show.nonBackends) &&
      matches(p.pid, p.type, p.state, waitEvent(p), p.database, p.user, p.application, p.client, p.query));
    const counts = h("span.muted.connections", { title: "Active / all connections, and max_connections" },
      `${number(c?.active)} / ${number(c?.total)} of maximum ${number(c?.max)}`);
    return h("div.processes", card(["Processes ", counts], [
      toggle("Idle", show.idle, set("idle")),
      toggle("Non-backends", show.nonBackends, set("nonBackends")),
      searchBox("Search processes", search, (search) => page.setQuery({ search })),
    ], table.view(rows)));
  }

  /**
   * The chains of locks for which a statement has been waiting, or nothing.
   * @param {Partial<API.Sample>} sample
   */
  function locks({ processes = [] }) {
    const rows = lockTree(processes, (p) => Boolean(p.blockedBy) && p.queryAgeMs >= LASTING_WAIT_MS);
    const shown = columns(open).filter(({ label }) => LOCK_COLUMNS.includes(label));
    const rest = rows.length - MAX_LOCK_ROWS;
    return rows.length > 0 && h("div.locks", card("Waiting for locks",
      rest > 0 && muted(`${rest} more under Processes`), plainTable(shown, rows.slice(0, MAX_LOCK_ROWS))));
  }
  return { view, locks, dialog: () => selected?.(), toggleNonBackends: () => set("nonBackends")(!show.nonBackends) };
}

const ACTIONS = {
  cancel: { label: "Cancel query", effect: "Its current statement fails. The session stays connected." },
  terminate: { label: "Terminate session", effect: "Its client is disconnected, and an open transaction rolls back." },
};

/**
 * The dialog keeps the process as it was when opened, so that it cannot change while the user decides.
 * @param {Player} player
 * @param {API.Process} p
 */
function processDialog(page, player, p, onclose) {
  const { mode, sample: { value: { instance, time } } } = player;
  const awaitsStandbys = p.waitEvent === "SyncRep";
  /** @type {{action?: keyof ACTIONS, busy?: boolean, result?: API.SignalResult, error?: APIError}} */
  let state = {}; // {action, busy} while confirming; then {result} or {error}
  const setState = (next) => {
    state = next;
    page.update();
  };
  async function confirm() {
    if (state.busy || !state.action) return; // a double click can precede the redraw that disables the button
    const options = { params: { name: instance, pid: p.pid }, body: { started: p.started } };
    setState({ ...state, busy: true });
    setState(await request("POST", `/instances/{name}/processes/{pid}/${state.action}`, options)
      .then((result) => ({ result }), (error) => ({ error })));
  }

  const focus = (button, isNew) => isNew && button.focus();
  const choices = () => h("footer", { key: "choices" },
    awaitsStandbys && muted("This commit waits for standbys. Canceling would acknowledge it without them."),
    !may("operator") && muted("This needs the operator role."),
    h("button", { disabled: awaitsStandbys || !may("operator"), onclick: () => setState({ action: "cancel" }) },
      ACTIONS.cancel.label + "…"),
    h("button", { disabled: !may("operator"), onclick: () => setState({ action: "terminate" }) },
      ACTIONS.terminate.label + "…"));
  /** @param {{label: string, effect: string}} action */
  const confirmation = ({ label, effect }) => h("div.stack",
    notice("warn", `${label} of process ${p.pid} on ${instance}?`, effect, "This is recorded in the audit log.",
      mode !== "live" && "You are looking at the past; the session may be running something else now."),
    h("footer",
      h("button", { onclick: () => setState({}), rendered: focus }, "Back"),
      h("button.danger", { disabled: state.busy, onclick: confirm }, label)));
  const facts = {
    "Seen at": dateTime(time), Type: p.type, State: p.state, "Wait event": waitEvent(p),
    "Blocked by": blockers(p).join(", "),
    "Transaction age": duration(p.transactionAgeMs), "Query age": duration(p.queryAgeMs),
    Database: p.database, User: p.user, Application: p.application, Client: p.client,
  };
  return () => dialog({ title: `Process ${p.pid} on ${instance}`, onclose },
    h("dl.facts", Object.entries(facts).map(([name, value]) => [h("dt", name), h("dd", value || MISSING)])),
    p.query && codeBlock(p.query),
    errorNotice(state.error),
    state.result && notice("good", sentence(state.result.message)),
    p.type === "client backend" && !state.result && (state.action ? confirmation(ACTIONS[state.action]) : choices()));
}
