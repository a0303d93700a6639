// The advice for a cluster. Nothing on this page applies it.

import { plainTable } from "../../components/table.js";
import { badge, card, codeBlock, empty, loaded, muted } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { clock } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { sentence } from "../../lib/wording.js";

/**
 * As api.AdviceKind.
 * @type {Record<API.Advice["kind"], [label: string, tone: string]>}
 */
const KINDS = {
  wraparound: ["Wraparound", "bad"], volume: ["Disk space", "bad"], sequence: ["Sequence", "warn"],
  vacuum: ["Vacuum", "warn"], "invalid-index": ["Invalid index", "warn"],
  "duplicate-index": ["Duplicate index", "info"], "unused-index": ["Unused index", "info"],
};

/** @type {Column<API.Unchecked>[]} */
const UNCHECKED = [
  { label: "Subject", cell: (u) => sentence(u.subject) },
  { label: "Reason", class: "fill", cell: (u) => u.reason },
];

/** @param {API.Advice} a */
const adviceCard = (a) =>
  card(sentence(a.summary), [badge(...(KINDS[a.kind] ?? [a.kind])), a.database && muted(`Database ${a.database}`)],
    h("div.body.stack",
      h("ul", a.evidence.map((fact) => h("li", fact))),
      h("p", a.action),
      [a.sql, a.manifest].filter(Boolean).map(codeBlock)));

const nothingFound = (unchecked) => unchecked.length > 0
  ? "No advice, but not everything could be checked."
  : "No advice: indexes, vacuum, sequences, wraparound and disk space were checked.";

/** @type {Tab} */
export function adviceTab(page) {
  // Each request reads the catalogs of all instances, so only the user repeats it.
  const result = poll(page, Infinity, () => get(page, "/clusters/{name}/advice", { name: page.params.name }, 30_000));
  const view = () => loaded(result, ({ advice, unchecked }) => [
    h("p", h("button", { onclick: result.refresh }, "Check again"), " ",
      muted(`Checked at ${clock(result.loadedAt)}. pgctl applies no advice by itself.`)),
    advice.length > 0 ? advice.map(adviceCard) : empty(nothingFound(unchecked)),
    unchecked.length > 0 && card("Not checked", null, plainTable(UNCHECKED, unchecked)),
  ]);
  return { view };
}
