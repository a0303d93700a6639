// The header and the tabs of a cluster.

import { badge, HEALTH_TONES, loaded, muted } from "../../components/widgets.js";
import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { sentence } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";

let previous; // the resource of the last cluster page, which spares a blank moment between its tabs

/**
 * Shows the tab `selected`. A tab is a function (page, cluster) that returns {view, keys}. It is called once
 * cluster.value is loaded: the response to GET /v1/clusters/{name}, with the cluster's status added.
 */
export function clusterPage(page, tabs, selected) {
  const { name } = page.params;
  const base = path`/clusters/${name}`;
  const isRecent = previous?.value?.cluster.name === name && Date.now() - previous.loadedAt < 5000;
  const cluster = poll(page, 2000, async () => {
    const [detail, status] = await Promise.all([get(page, base), get(page, base + "/status")]);
    return { ...detail, status };
  }, isRecent ? previous.value : undefined);
  previous = cluster;

  let tab;
  const keys = Object.fromEntries(tabs.map((t, i) => [i + 1, () => (location.hash = base + t.path)]));
  function body() {
    tab ??= selected.tab(page, cluster);
    Object.assign(keys, tab.keys);
    return tab.view();
  }
  function view() {
    const status = cluster.value?.status;
    return [
      h("div.page-header",
        h("h1", name),
        status && badge(sentence(status.health), HEALTH_TONES[status.health]),
        status && muted(status.summary),
        h("span.spacer"),
        h("nav.tabs", { "aria-label": "Cluster" }, tabs.map((t) =>
          h("a", { href: "#" + base + t.path, "aria-current": t === selected ? "page" : null }, t.label)))),
      loaded(cluster, body),
    ];
  }
  return { title: `${name} · ${selected.label}`, view, keys };
}
