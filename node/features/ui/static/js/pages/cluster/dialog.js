// Runs the dialogs of a cluster's actions, and shows their results.

import { iconButton } from "../../components/icons.js";
import { closeDialog, dialog, errorNotice, notice } from "../../components/widgets.js";
import { request, session, whyNot } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { sentence } from "../../lib/wording.js";

/** Shows a message on the page of a cluster that is opened next. */
export const announce = (message) => (session.memory.announcement = { message });

/** @typedef {{key: string, plan?: string[], error?: APIError}} Trial */
/**
 * @typedef {{action: Action<any>, values: Record<string, unknown>, busy?: boolean, error?: APIError, trial?: Trial,
 *   isTrying?: boolean}} State
 */

/**
 * Returns {open, button, completed, view}. open(action) shows a dialog, and button(label, action, props) is a button
 * that does. completed() counts the actions that have succeeded.
 *
 * An action is a function (detail, values, set) that describes its dialog as an ActionDialog. values holds the user's
 * choices, and set(name) returns a function that changes one.
 * @param {Page} page
 * @param {Resource<Detail>} cluster
 */
export function actionDialogs(page, cluster) {
  /** @type {(query: object) => Post} */
  const poster = (query) => (route, body) =>
    request("POST", route, { params: /** @type {any} */ ({ ...page.params, ...query }), body });
  /** @type {State} */
  let current;
  let completed = 0;
  /** @type {{message?: string, error?: APIError}} */
  let result = session.memory.announcement;
  session.memory.announcement = undefined;
  const change = (fn) => (...args) => {
    fn(...args);
    page.update();
  };
  const open = change((action) => (current = { action, values: {} }));

  /**
   * @param {ViewEvent} event
   * @param {State} state
   */
  async function submit(event, state, run) {
    event.preventDefault();
    if (state.busy) return;
    const element = event.target.closest("dialog");
    state.busy = true;
    state.error = undefined;
    page.update();
    const message = await run(poster({})).catch((error) => {
      state.error = error;
    });
    state.busy = Boolean(message); // until the dialog has closed
    if (message || (state.error && state !== current)) result = { message, error: state.error };
    if (message) {
      completed++;
      element.close();
    }
    cluster.refresh();
    page.update();
  }

  /**
   * Repeats the dry run of an action whenever the choices or the cluster's state have changed. A refusal is tried again
   * with every poll, because its cause may pass unseen.
   * @param {State} state
   * @param {ActionDialog["trial"]} trial
   */
  function keepTrying(state, trial) {
    const key = JSON.stringify([state.values, cluster.value.status.summary, state.trial?.error && cluster.loadedAt]);
    if (!trial || state.busy || state.trial?.key === key || state.isTrying) return;
    state.isTrying = true;
    trial(poster({ dryRun: true })).then((plan) => ({ plan }), (error) => ({ error })).then((outcome) => {
      Object.assign(state, { trial: { key, ...outcome }, isTrying: false });
      page.update();
    });
  }

  /** @param {State} state */
  function actionDialog(state) {
    const set = (name) => change((value) => (state.values[name] = value));
    const { title, body, label, danger, confirmName, disabled, trial, run } =
      state.action(cluster.value, state.values, set);
    keepTrying(state, trial);
    const { plan, error: refusal } = (trial && state.trial) || {};
    const isBlocked = state.busy || disabled || refusal || (confirmName && state.values.name !== page.params.name);
    const onclose = change(() => {
      if (state === current) current = undefined;
    });
    return dialog({ title, onclose },
      h("form.stack", { onsubmit: (event) => submit(event, state, run) },
        h("div.stack", body),
        plan?.length > 0 && h("ul.trial", plan.map((line) => h("li", sentence(line)))),
        confirmName && nameInput(page.params.name, set("name")),
        errorNotice(state.error ?? refusal),
        h("footer",
          state.values.plan && h("button", { type: "button", onclick: () => set("plan")(undefined) }, "Back"),
          h("button", { type: "button", autofocus: true, onclick: closeDialog }, "Cancel"),
          run && h("button", { class: danger ? "danger" : "primary", disabled: Boolean(isBlocked) }, label))));
  }

  /** @param {Props} [props] */
  function button(label, action, props) {
    const obstacle = whyNot("operator");
    const onclick = () => open(action);
    return h("button", { ...props, disabled: Boolean(obstacle), title: obstacle, onclick }, label + "…");
  }
  const view = () => [
    result && h("div.result", errorNotice(result.error) || notice("good", sentence(result.message)),
      iconButton("close", "Dismiss", change(() => (result = undefined)))),
    current && actionDialog(current),
  ];
  return { open, button, completed: () => completed, view };
}

const nameInput = (name, onchange) =>
  h("label.field", h("span", "Type ", h("code", name), " to confirm"),
    h("input", {
      name: "confirmation", autofocus: true, autocomplete: "off", spellcheck: "false",
      oninput: (event) => onchange(event.target.value.trim()), rendered: (input, isNew) => isNew && input.focus(),
    }));
