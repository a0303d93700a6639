import { Table } from "../components/table.js";
import { card, closeDialog, dialog, errorNotice, loaded, meter, status } from "../components/widgets.js";
import { may, path, request } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, dateTime, duration, rate } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";
import { reworded } from "../lib/wording.js";
import { rolloutList } from "./rollouts.js";

const TONES = { pending: "neutral", running: "info", succeeded: "good", failed: "bad", canceled: "neutral" };

/** @param {API.Operation} op */
const isActive = (op) => op.phase === "pending" || op.phase === "running";

/**
 * Like model.Operation.Describe.
 * @param {API.Operation} op
 */
export function detail({ error, result, wait, step, progress: p }) {
  const figures = p && [
    bytes(p.done) + (p.total >= p.done ? ` of ${bytes(p.total)}` : ""),
    p.rate && rate(p.rate),
    p.secondsLeft && `${duration(p.secondsLeft * 1000)} left`,
  ];
  return [
    error && result && `${reworded(result)}; `,
    reworded(error?.message ?? result ?? wait?.message ?? step ?? "about to begin"),
    error?.hint && ` (${reworded(error.hint)})`,
    p && `: ${figures.filter(Boolean).join(", ")}`,
    p?.total >= p?.done && meter(p.done / p.total),
  ];
}

/** @param {API.Operation} op */
const took = ({ started, finished }) =>
  duration(started && Math.max(0, (finished ? Date.parse(finished) : Date.now()) - Date.parse(started)));

/** Returns a view of the operations of a cluster, or of all if cluster is undefined. Active ones come first. */
export function operationList(page, cluster) {
  /** @type {(a: API.Operation, b: API.Operation) => number} */
  const order = (a, b) => Number(isActive(b)) - Number(isActive(a)) || b.id - a.id;
  const operations = poll(page, 2000, async () => (await get(page, "/operations", { cluster })).operations.sort(order));
  /** @type {{op: API.Operation, error?: APIError}} */
  let asking;
  const ask = (op) => {
    asking = op && { op };
    page.update();
  };

  /**
   * @param {ViewEvent} event
   * @param {typeof asking} state
   */
  async function cancel(event, state) {
    const element = event.target.closest("dialog");
    try {
      await request("POST", "/operations/{id}/cancel", { params: { id: state.op.id } });
      element.close();
    } catch (error) {
      state.error = error;
    }
    operations.refresh();
    page.update();
  }
  /** @param {typeof asking} state */
  const cancelDialog = (state) =>
    dialog({ title: `Cancel the ${state.op.kind} of ${state.op.cluster}`, onclose: () => ask() },
      errorNotice(state.error),
      h("footer",
        h("button", { autofocus: true, onclick: closeDialog }, "Let it continue"),
        h("button.danger", { onclick: (event) => cancel(event, state) }, "Cancel it")));

  /** @param {API.Operation} op */
  const clusterLink = (op) => h("a", { href: path`#/clusters/${op.cluster}` }, op.cluster);
  /** @param {API.Operation} op */
  const cancelButton = (op) => isActive(op) && may("operator") && h("button", { onclick: () => ask(op) }, "Cancel…");
  /** @type {Table<API.Operation>} */
  const table = new Table(page, [
    { label: "ID", numeric: true, cell: (op) => op.id },
    !cluster && { label: "Cluster", cell: clusterLink },
    { label: "Kind", cell: (op) => op.kind },
    { label: "State", cell: (op) => status(op.phase, TONES[op.phase]) },
    { label: "Created", class: "muted", cell: (op) => dateTime(op.created) },
    { label: "Took", numeric: true, cell: took },
    { label: "Detail", class: "wrap", cell: detail },
    { label: "", cell: (op) => cancelButton(op) || "" },
  ], {
    key: (op) => op.id, empty: "No backup, restore, restart or other operation has run yet.",
  });
  if (cluster) table.limit = 8;

  return () => [loaded(operations, (all) => card("Operations", null, table.view(all))), asking && cancelDialog(asking)];
}

export function operationsPage(page) {
  const list = operationList(page);
  const rollouts = rolloutList(page);
  return { title: "Operations", view: () => [h("h1", "Operations"), h("div.stack", rollouts(), list())] };
}
