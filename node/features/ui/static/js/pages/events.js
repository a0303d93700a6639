import { Table } from "../components/table.js";
import { card, loaded, matcher, searchBox, status } from "../components/widgets.js";
import { path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";
import { reworded } from "../lib/wording.js";

const TONES = { error: "bad", warning: "warn", info: "neutral" };

/**
 * Returns a view of the recent events of a cluster, or of all if cluster is undefined.
 * @param {Page} page
 * @param {string} [cluster]
 */
export function eventList(page, cluster) {
  const query = { cluster, limit: cluster ? 200 : 1000 };
  const events = poll(page, 3000, async () => (await get(page, "/events", query)).events.reverse());
  /** @param {API.Event} e */
  const clusterLink = (e) => e.cluster && h("a.row-link", { href: path`#/clusters/${e.cluster}` }, e.cluster);
  /** @type {Table<API.Event>} */
  const table = new Table(page, [
    { label: "Time", class: "muted", cell: (e) => dateTime(e.at) },
    { label: "Severity", cell: (e) => status(e.severity, TONES[e.severity]) },
    !cluster && { label: "Cluster", cell: clusterLink },
    { label: "Host", cell: (e) => e.host },
    { label: "Message", class: "wrap", cell: (e) => reworded(e.message) },
    { label: "Kind", class: "muted", cell: (e) => e.kind },
  ], { key: (e) => `${e.index}.${e.seq}`, empty: "No event matches." });
  if (cluster) table.limit = 15;

  return () => loaded(events, (all) => {
    const matches = matcher(page.query.search);
    return card("Recent events", searchBox("Search events", page.query.search, (search) => page.setQuery({ search })),
      table.view(all.filter((e) => matches(e.kind, e.severity, e.cluster, e.instance, e.host, e.message))));
  });
}

export function eventsPage(page) {
  const list = eventList(page);
  return { title: "Events", view: () => [h("h1", "Events"), list()] };
}
