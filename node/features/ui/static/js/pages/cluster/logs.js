import { badge, empty, errorNotice, muted, notice, searchBox, select, toggle } from "../../components/widgets.js";
import { may, session } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { dateTime, number, preciseTime } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";

const MAX_ENTRIES = 1000; // older ones are dropped, so that a busy log cannot exhaust the browser
const PAGE_SIZE = 200;
const SEARCH_TIMEOUT_MS = 30_000;
const TONES = { WARNING: "warn", ERROR: "bad", FATAL: "bad", PANIC: "bad" };
const SEVERITIES = [["", "All severities"], ["warning", "Warnings and above"], ["error", "Errors and above"]];
const STARTS = [["", "Most recent"], ["15m", "Last 15 minutes"], ["1h", "Last hour"], ["1d", "Last day"]];

/** @type {Tab} */
export function logsTab(page, cluster) {
  /** @type {ReturnType<Tab>} */
  let tab;
  function view() {
    if (!session.caller) return undefined;
    if (!may("operator")) return notice("info", "Logs need the operator role", "They quote statements and rows.");
    tab ??= logReader(page, cluster);
    return tab.view();
  }
  return {
    view,
    get keys() {
      return tab?.keys;
    },
  };
}

/**
 * @param {Page} page
 * @param {Resource<Detail>} cluster
 */
function logReader(page, cluster) {
  /** @type {{entries: View[], first?: API.LogEntry[], last?: API.Logs}} */
  let feed = { entries: [] }; // under the current filters: all entries, the first page with any, the last response
  let follow = true;
  let atBottom = true;
  let nextKey = 0;

  // A read from a point in time stops after each page, so that its beginning stays on the screen.
  const waitsForUser = () => Boolean(page.query.since && feed.last?.more && feed.last.entries.length > 0);
  const interval = () => (!follow || waitsForUser() ? Infinity : feed.last?.more ? 200 : 1000);
  const logs = poll(page, interval, async () => {
    const target = feed; // a change of the filters replaces feed
    const { instance, severity, grep, since } = page.query;
    const params = { name: page.params.name, instance, severity, grep, since, limit: PAGE_SIZE };
    target.last = await get(page, "/clusters/{name}/logs", { ...params, after: target.last?.cursor }, SEARCH_TIMEOUT_MS);
    if (target.last.entries.length > 0) target.first ??= target.last.entries;
    const added = target.last.entries.map((entry) => entryView(entry, nextKey++));
    target.entries = [...target.entries, ...added].slice(-MAX_ENTRIES);
  });

  const filter = (name) => (value) => {
    page.setQuery({ [name]: value });
    feed = { entries: [] };
    atBottom = true;
    logs.refresh();
  };
  function setFollow(value) {
    follow = value;
    if (follow) logs.refresh();
    page.update();
  }

  /** Starts about a page earlier. Where the log is quiet, each step is longer than the last. */
  function showEarlier() {
    const times = (feed.first ?? []).map((entry) => Date.parse(entry.time)).filter(Boolean);
    const start = Date.parse(page.query.since) || (times[0] ?? Date.now());
    const step = Math.max((times.at(-1) ?? Date.now()) - start, 1000);
    filter("since")(new Date(start - step).toISOString());
  }
  const mayHaveEarlier = () => feed.last && (page.query.since || feed.entries.length >= PAGE_SIZE);

  function toolbar() {
    const { instance, severity, grep, since } = page.query;
    const instances = [["", "All instances"], ...cluster.value.instances.map((i) => [i.name, i.name])];
    const isCustom = since && !STARTS.some(([value]) => value === since);
    return h("header",
      select("Instance", instances, instance, filter("instance")),
      select("Severity", SEVERITIES, severity, filter("severity")),
      select("Start", isCustom ? [...STARTS, [since, `From ${dateTime(since)}`]] : STARTS, since, filter("since")),
      searchBox("Regular expression, then Enter", grep, null, { onchange: (e) => filter("grep")(e.target.value) }),
      h("span.spacer"),
      muted(feed.entries.length === MAX_ENTRIES && `last ${number(MAX_ENTRIES)} entries`),
      toggle("Follow", follow, setFollow));
  }

  const list = () =>
    h("div.log", {
      role: "log", tabindex: 0, "aria-label": "Log entries", "aria-live": "off",
      onscroll: ({ target: e }) => (atBottom = e.scrollHeight - e.scrollTop - e.clientHeight < 40),
      rendered(e) {
        if (atBottom && !page.query.since) e.scrollTop = e.scrollHeight;
      },
    },
      mayHaveEarlier() && empty(h("button", { onclick: showEarlier }, "Show earlier entries")),
      feed.entries,
      feed.entries.length === 0 && !logs.error &&
        empty(feed.last && !feed.last.more ? "No entry matches." : "Loading…"),
      waitsForUser() && empty(h("button", { onclick: logs.refresh }, "Load more")));

  const view = () => [
    errorNotice(logs.error),
    h("div.stack", feed.last?.problems?.map((p) => notice("warn", `Entries of ${p.instance} are missing`, p.message))),
    h("section.card", toolbar(), list()),
  ];
  return { view, keys: { " ": () => setFollow(!follow) } };
}

/**
 * pgctl ends its own test commit when it no longer needs the answer, which PostgreSQL logs like a fault.
 * @param {API.LogEntry} e
 */
const isRoutine = (e) => e.session === "pgctl@postgres pgctl-probe" && e.message.includes("administrator command");

/** @param {API.LogEntry} e */
const entryView = (e, key) =>
  h("div.log-entry", { key, class: !isRoutine(e) && TONES[e.severity] },
    h("time.muted", preciseTime(e.time)),
    h("span", e.instance),
    h("span.severity", e.severity),
    h("div",
      e.message,
      isRoutine(e) && badge("pgctl's own check"),
      e.truncated && badge("truncated"),
      h("span.origin", [e.pid && `[${e.pid}]`, e.session].filter(Boolean).join(" ")),
      e.details && h("div.muted", e.details)));
