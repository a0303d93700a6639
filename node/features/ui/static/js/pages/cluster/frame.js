// The header and the tabs of a cluster.

import { openMenu } from "../../components/menu.js";
import { badge, healthView, loaded, muted } from "../../components/widgets.js";
import { may, path, session } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { clock } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { reworded } from "../../lib/wording.js";
import { describeSource, sourceKind } from "../editor/source.js";
import { clusterActions } from "./actions.js";
import { ownerKind } from "./manifest.js";

const TAB_KEYS = "1234567890d";

/** Returns the response to GET /v1/clusters/{name}, with the cluster's status and its last restore added. */
export async function loadDetail(page, name) {
  const [detail, status] = await Promise.all([
    get(page, "/clusters/{name}", { name }),
    get(page, "/clusters/{name}/status", { name }),
  ]);
  const operations = detail.cluster.status.replaced ? (await get(page, "/operations", { cluster: name })).operations : [];
  return { ...detail, status, lastRestore: operations.findLast(({ kind }) => kind === "restore") };
}

/** @param {Resource<Detail>} cluster */
const healthBadge = ({ value: { status }, isOld, loadedAt }) =>
  isOld ? badge(`Was ${status.health} at ${clock(loadedAt)}`) : healthView(badge, status.health);

/**
 * Scrolls a row of tabs that is wider than the screen to one of them.
 * @param {Record<string, any>} tab
 */
const reveal = (tab) => tab.scrollIntoView({ block: "nearest", inline: "center" });

/**
 * Shows the tab `selected`. A tab is a function (page, cluster, actions) that returns {view, keys}. It is called once
 * cluster.value holds the result of loadDetail.
 * @param {Page} page
 * @param {{path: string, label: string, tab: Tab}[]} tabs
 */
export function clusterPage(page, tabs, selected) {
  const { name } = page.params;
  const base = path`/clusters/${name}`;
  const previous = session.memory.cluster;
  const isRecent = previous?.value?.cluster.name === name && Date.now() - previous.loadedAt < 5000;
  const cluster = poll(page, 2000, () => loadDetail(page, name), isRecent ? previous.value : undefined);
  session.memory.cluster = cluster;

  const actions = clusterActions(page, cluster);
  /** @type {ReturnType<Tab>} */
  let tab;
  /** @type {Record<string, () => unknown>} */
  const keys = Object.fromEntries(tabs.map((t, i) => [TAB_KEYS[i], () => (location.hash = base + t.path)]));
  keys.a = openMenu;
  function body() {
    tab ??= selected.tab(page, cluster, actions);
    Object.assign(keys, tab.keys);
    return tab.view();
  }
  function view() {
    const status = cluster.value?.status;
    const source = cluster.value?.cluster.source;
    const formerOwner = cluster.value?.cluster.status.formerOwner;
    return [
      h("div.page-header",
        h("div.heading",
          h("h1", name),
          status && healthBadge(cluster),
          source && h("span", { title: `Managed by ${describeSource(source)}` }, badge(sourceKind(source), "info")),
          formerOwner && h("a", { href: `#${base}/manifest` }, badge(`Adopted from ${ownerKind(formerOwner)}`)),
          status && !cluster.isOld && !session.noQuorum && muted(reworded(status.summary))),
        status && may("operator") && h("div.actions", actions.buttons()),
        h("nav.tabs", { "aria-label": "Cluster" }, tabs.map((t) =>
          h("a", {
            href: "#" + base + t.path, "aria-current": t === selected ? "page" : null,
            rendered: (link, isNew) => isNew && t === selected && requestAnimationFrame(() => reveal(link)),
          }, t.label)))),
      actions.view(),
      loaded(cluster, body),
    ];
  }
  return { title: `${name} · ${selected.label}`, view, keys };
}
