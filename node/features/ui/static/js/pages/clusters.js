import { Table } from "../components/table.js";
import {
  badge, card, HEALTH_TONES, healthView, helpLink, loaded, matcher, muted, notice, searchBox, status,
} from "../components/widgets.js";
import { may, path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, dateTime, number } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";
import { fullSentence, sentence } from "../lib/wording.js";

const LEVELS = Object.keys(HEALTH_TONES); // worst first
const ONLY_INSTALLATION = { clusters: false };

/** @type {Column<API.ClusterSummary & {load?: API.CurrentLoad}>[]} */
const COLUMNS = [
  {
    label: "Name", value: (c) => c.name,
    cell: (c) => [h("a.row-link", { href: path`#/clusters/${c.name}` }, c.name), c.deleted && badge("deleted")],
  },
  {
    label: "Health", value: (c) => LEVELS.indexOf(c.health),
    cell: (c) => healthView(status, c.health),
  },
  { label: "Team", value: (c) => c.team },
  { label: "Primary", value: (c) => c.primary },
  { label: "Instances", numeric: true, value: (c) => c.instances },
  {
    label: "PostgreSQL", numeric: true, value: (c) => c.version,
    cell: (c) => c.releases?.join(", ") ?? String(c.version),
  },
  { label: "Size", numeric: true, value: (c) => c.sizeBytes, cell: (c) => bytes(c.sizeBytes) },
  {
    label: "Active / cores", title: "Active sessions on the primary, and its cores", numeric: true,
    value: (c) => c.load?.sessions, cell: (c) => c.load && [number(c.load.sessions, 1), muted(` / ${c.load.cores}`)],
  },
  {
    label: "Lag", title: "Of the standby that is furthest behind", numeric: true,
    value: (c) => c.lagBytes, cell: (c) => bytes(c.lagBytes),
  },
  {
    label: "Restorable until", value: (c) => Date.parse(c.restorableUntil) || 0,
    cell: (c) => (c.restorableUntil ? dateTime(c.restorableUntil) : status("Not restorable", "warn")),
  },
  { label: "Hosts", cell: (c) => c.hosts.join(", ") || null },
  { label: "Note", class: "wrap", cell: (c) => (c.health === "healthy" ? "" : c.summary) },
];

/** @param {Page} page */
export function clustersPage(page) {
  const selection = () => (page.query.selector ? { selector: page.query.selector } : {});
  const clusters = poll(page, 3000, async () => (await get(page, "/clusters", selection())).clusters);
  const installation = poll(page, 15_000, async () => (await get(page, "/status", ONLY_INSTALLATION)).installation);
  const loads = poll(page, 10_000, async () => (await get(page, "/load")).clusters);
  const table = new Table(page, COLUMNS, { key: (c) => c.name, sortBy: "Health", empty: "No cluster matches." });
  table.limit = 30; // the worst come first, and each row adds to the time until the page is usable

  /** @param {API.ClusterSummary[]} all */
  function healthFilter(all, level) {
    const n = all.filter((c) => !level || c.health === level).length;
    const tone = n > 0 ? HEALTH_TONES[level] : "neutral";
    return h("button.card.figure", {
      "aria-pressed": (page.query.health ?? "") === level, onclick: () => page.setQuery({ health: level }),
    }, h("span.label", level ? status(sentence(level), tone) : "All clusters"), h("strong", number(n)));
  }

  /** @param {API.ClusterSummary[]} all */
  function list(all) {
    if (all.length === 0 && !page.query.selector) {
      return h("section.card.welcome", h("h2", "No clusters yet"),
        h("p.muted", may("operator") ? "Create one here, or from a manifest:" : "An operator can create one:"),
        h("code", "pgctl apply -f shop.yaml"),
        h("p.muted", "Do these hosts replace lost ones? Then first ", helpLink("all-hosts-are-lost", "recover the clusters"), "."));
    }
    const { search, health } = page.query;
    const matches = matcher(search);
    const rows = table.sorted(all.filter((c) =>
      (!health || c.health === health) && matches(c.name, c.team, c.hosts, c.health, c.version))
      .map((c) => ({ ...c, load: loads.error ? undefined : loads.value?.[c.name] })));
    /** @param {ViewEvent} event */
    const openFirst = (event) => {
      if (event.key === "Enter" && rows.length > 0) location.hash = path`/clusters/${rows[0].name}`;
    };
    return [
      h("div.tiles", ["", ...LEVELS].filter((level) => level !== "creating" || all.some((c) => c.health === level))
        .map((level) => healthFilter(all, level))),
      card(["Clusters ", muted(number(rows.length))],
        searchBox("Search by name, team or host", search, (search) => page.setQuery({ search }),
          { onkeydown: openFirst }),
        table.view(rows)),
    ];
  }

  /** @param {ViewEvent} event */
  function select(event) {
    page.setQuery({ selector: event.target.value.trim() });
    clusters.refresh();
  }

  const view = () => [
    h("div.title-bar", h("h1", "Clusters"),
      h("input.selector", {
        "aria-label": "Selector", placeholder: "Selector, as in env=prod", spellcheck: "false",
        value: page.query.selector ?? "", onchange: select,
      }),
      may("operator") && h("a.button.primary", { href: "#/create" }, "Create cluster")),
    h("div.stack", installation.value?.problems.map((p) =>
      notice("warn", sentence(p.message), ...[p.reason, p.hint].map(fullSentence),
        helpLink(p.code, `Runbook: ${p.code}`)))),
    loaded(clusters, list),
  ];
  return { title: "Clusters", view, keys: { n: () => (location.hash = "/create") } };
}
