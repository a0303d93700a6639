// What pgctl has set aside, and the dialog that deletes it.

import { may, request } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";
import { sentence } from "../lib/wording.js";
import { plainTable } from "./table.js";
import { card, closeDialog, dialog, empty, errorNotice, loaded, muted, notice } from "./widgets.js";

/** @param {API.LeftoverDir} d */
const place = (d) => `${d.host}: ${d.path ?? "no answer"}`;
/** @param {API.Leftover} l */
const size = (l) => bytes(l.directories.reduce((sum, d) => sum + d.bytes, 0) || undefined);

/** Returns a view of the leftovers of a cluster. Without one, it shows those of no cluster, if there are any. */
export function leftoverList(page, cluster) {
  const found = poll(page, 30_000, () =>
    cluster ? get(page, "/clusters/{name}/leftovers", { name: cluster }) : get(page, "/leftovers"));
  /** @type {{leftover: API.Leftover, typed?: string, busy?: boolean, error?: APIError}} */
  let plan;

  function remove(id) {
    const timeoutMs = 75_000;
    if (!cluster) return request("DELETE", "/leftovers/{id}", { params: { id }, timeoutMs });
    return request("DELETE", "/clusters/{name}/leftovers/{id}", { params: { name: cluster, id }, timeoutMs });
  }

  function show(next) {
    plan = next;
    page.update();
  }

  /**
   * @param {ViewEvent} event
   * @param {typeof plan} state
   */
  async function submit(event, state) {
    event.preventDefault();
    const element = event.target.closest("dialog");
    state.busy = true;
    page.update();
    try {
      await remove(state.leftover.id);
      element.close();
    } catch (error) {
      state.error = error;
      state.busy = false;
    }
    found.refresh();
    page.update();
  }

  /** @param {typeof plan} state */
  function planDialog(state) {
    const { description, directories, effect } = state.leftover;
    const name = cluster ?? directories[0].host;
    /** @param {ViewEvent} event */
    const oninput = (event) => show(Object.assign(state, { typed: event.target.value.trim() }));
    return dialog({ title: "Delete this leftover?", onclose: () => show(undefined) },
      h("form.stack", { onsubmit: (event) => submit(event, state) },
        h("p", `This deletes ${description}:`),
        h("ul", directories.map((d) => h("li", place(d)))),
        notice("warn", `Once it is deleted, ${effect}.`),
        h("label.field", h("span", "Type ", h("code", name), " to confirm"),
          h("input", { name: "confirmation", autofocus: true, autocomplete: "off", spellcheck: "false", oninput })),
        errorNotice(state.error),
        h("footer",
          h("button", { type: "button", onclick: closeDialog }, "Cancel"),
          h("button.danger", { disabled: Boolean(state.busy) || state.typed !== name }, "Delete"))));
  }

  /** @param {API.Leftover} l */
  const describe = (l) => [
    sentence(l.description),
    l.directories.map((d) => h("div.help", place(d))),
    l.refusal && h("div", `It must stay: ${l.refusal}.`),
  ];
  /** @param {API.Leftover} leftover */
  const button = (leftover) =>
    h("button", { disabled: Boolean(leftover.refusal), onclick: () => show({ leftover }) }, "Dismiss…");
  const columns = [
    { label: "What and where", class: "wrap", cell: describe },
    { label: "Size", numeric: true, cell: size },
    may("operator") && { label: "Action", cell: button },
  ].filter(Boolean);
  /** @param {API.Leftovers} found */
  const table = ({ leftovers }) => leftovers.length ? plainTable(columns, leftovers) : empty("No leftovers were found.");

  return () => {
    const { leftovers = [], silentHosts } = found.value ?? {};
    const remark = silentHosts ? `No answer from ${silentHosts.join(", ")}` : "WAL and data that pgctl has set aside";
    return [
      (cluster || leftovers.length > 0) && card("Leftovers", muted(remark), loaded(found, table)),
      plan && planDialog(plan),
    ];
  };
}
