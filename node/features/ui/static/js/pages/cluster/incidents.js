// The failovers, switchovers and outages of a cluster, and what they have left behind.

import { leftoverList } from "../../components/leftovers.js";
import { plainTable } from "../../components/table.js";
import { badge, card, empty, loaded, muted } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { count, dateTime, preciseTime } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { reworded, sentence } from "../../lib/wording.js";

const LOSS_TONES = { none: "good", possible: "warn", unknown: "neutral" };
const PAGE_SIZE = 5;

/** @type {Column<API.Event>[]} */
const EVENT_COLUMNS = [
  { label: "Time", class: "muted", cell: (e) => preciseTime(e.at) },
  { label: "Event", cell: (e) => e.kind },
  { label: "Message", class: "wrap", cell: (e) => reworded(e.message) },
];

/** @type {Tab} */
export function historyTab(page) {
  const { name } = page.params;
  let limit = PAGE_SIZE;
  const history = poll(page, 3000, () => get(page, "/clusters/{name}/incidents", { name, limit: limit + 1 }));
  const leftovers = leftoverList(page, name);

  function showMore() {
    limit *= 4;
    history.refresh();
  }
  /** @param {API.Incidents} history */
  const list = ({ incidents }) => [
    incidents.length === 0 && card("Incidents", null, empty("No failover, switchover or outage is recorded.")),
    incidents.toReversed().slice(0, limit).map(incidentCard),
    incidents.length > limit && h("div", h("button", { onclick: showMore }, "Show earlier incidents")),
  ];
  return { view: () => [loaded(history, list), leftovers()] };
}

/** @param {API.Incident} i */
function incidentCard(i) {
  const fact = (label, ...content) => [h("dt", label), h("dd", content)];
  const lines = (all, none) => all?.map((text) => h("div", reworded(text))) ?? muted(none);
  return h("div.incident", { key: i.events?.[0].index },
    card(sentence(i.title),
      [i.ongoing && badge("Still going on", "bad"), muted(dateTime(i.beganUnknown ? null : i.began))],
      h("dl.facts.body",
        fact("Cause", reworded(i.cause)),
        i.requestedBy && fact("Asked by", i.requestedBy),
        fact("Clients", reworded(i.wait)),
        fact("Data loss", badge(i.loss, LOSS_TONES[i.loss]), " ", reworded(i.lossReason)),
        fact("What pgctl did", lines(i.actions, "no action is recorded")),
        fact("Left to do", lines(i.tasks, "nothing"))),
      i.events && h("details", h("summary", count(i.events.length, "event")), plainTable(EVENT_COLUMNS, i.events))));
}
