// Follows a new cluster up to its connection string. Each step is derived from the status, so a reload loses nothing.

import { icon } from "../../components/icons.js";
import { card, helpLink, loaded, muted, notice } from "../../components/widgets.js";
import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { count } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { fullSentence, sentence } from "../../lib/wording.js";
import { eventList } from "../events.js";
import { connectCard } from "./connect.js";
import { loadDetail } from "./frame.js";

const EAGER_MS = 30_000; // a cluster that takes longer is polled less often

/** @param {Detail} detail */
function stepsOf({ cluster, leadership, instances, status }) {
  const primary = instances.find((i) => i.incarnation === leadership?.primary);
  const streaming = instances.filter((i) => i !== primary && i.live?.streaming).length;
  const standbys = cluster.spec.instances - 1;
  const isOpen = leadership?.serving && primary?.live?.open && primary.live.appliedRevision >= cluster.revision;
  return [
    { label: "Store the definition", done: true },
    { label: "Choose hosts", done: instances.length > 0, note: instances.map((i) => i.host).join(", ") },
    {
      label: cluster.status.data?.origin
        ? `Restore the data of ${cluster.status.data.origin.clone.cluster}`
        : "Initialize the primary",
      done: leadership && leadership.phase !== "bootstrapping", note: primary?.live?.activity || primary?.name,
    },
    standbys > 0 && {
      label: `Start ${count(standbys, "standby")}`, done: streaming >= standbys,
      note: streaming > 0 && `${streaming} of ${standbys} streaming`,
    },
    { label: "Create users and databases, and accept clients", done: isOpen || status.health === "healthy" },
  ].filter(Boolean);
}

/** @param {Page} page */
export function progressPage(page) {
  const { name } = page.params;
  const began = Date.now();
  const isSettled = () => ["healthy", "stopped"].includes(cluster.value?.status.health);
  // A cluster that has had a primary is no longer being created.
  const isDown = () => cluster.value?.status.health === "down" && cluster.value.leadership?.steadyEpoch > 0;
  const interval = () => (isSettled() ? 3000 : Date.now() - began < EAGER_MS ? 250 : 1000);
  /** @type {Resource<Detail>} */
  const cluster = poll(page, interval, () => loadDetail(page, name));
  const events = eventList(page, name);
  const incomplete = poll(page, 1000, async () => {
    const { operations } = await get(page, "/operations", { cluster: name });
    return operations.findLast((op) => op.kind === "clone" && op.error?.reasons?.includes("incomplete"))?.error;
  });
  let connect; // set once the cluster has accepted clients

  /** @param {Detail} detail */
  function body(detail) {
    const steps = stepsOf(detail);
    const current = steps.find((step) => !step.done);
    const { health, summary, problems } = detail.status;
    if (health === "stopped") return notice("info", sentence(summary));
    if (isDown()) return notice("bad", sentence(summary), "Open the cluster to see what to do.");
    if (steps.at(-1).done) connect ??= connectCard(page, cluster);
    const hasFailed = detail.instances.some((i) => i.live?.lastError || i.live?.problem);
    const shown = problems.filter((p) => p.needsOperator || hasFailed || Date.now() - began > EAGER_MS);
    return [
      card("Progress", null, h("ol.steps", steps.map((step) =>
        h("li", { class: step.done && "done", "aria-current": step === current ? "step" : null },
          h("span.mark", { role: "img", "aria-label": step.done ? "Done" : "Not done" }, step.done && icon("check")),
          step.label, muted(step.note))))),
      h("div.stack", shown.map((p) => notice(p.needsOperator ? "bad" : "warn", p.message,
        ...[p.reason, p.hint].map(fullSentence), helpLink(p.code, `Runbook: ${p.code}`)))),
      incomplete.value && notice("bad", sentence(incomplete.value.message)),
      connect?.(),
      h("details.more", h("summary.card", "Events"), events()),
    ];
  }
  function heading() {
    if (isDown()) return `${name} is down`;
    return connect ? `${name} is ready` : `Creating ${name}`;
  }
  function view() {
    const content = loaded(cluster, body);
    return h("div.stack.progress",
      h("div.title-bar",
        h("h1", { "aria-live": "polite" }, heading()),
        h("a.button", { href: path`#/clusters/${name}`, class: connect && "primary" }, "Open the cluster")),
      content);
  }
  return { title: `${name} · Progress`, view };
}
