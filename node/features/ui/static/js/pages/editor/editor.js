// The pages that create, clone and edit a cluster: a form beside the plan and the YAML.

import {
  card, closeDialog, dialog, empty, errorNotice, muted, notice, segments, status,
} from "../../components/widgets.js";
import { diffView, yamlView } from "../../components/yaml.js";
import { may, path, session, whyNot } from "../../lib/api.js";
import { setIn } from "../../lib/document.js";
import { h } from "../../lib/dom.js";
import { count } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { reworded } from "../../lib/wording.js";
import { toYAML } from "../../lib/yaml.js";
import { announce } from "../cluster/dialog.js";
import { convert, Draft, loadCluster } from "./draft.js";
import { focusField } from "./fields.js";
import { clusterForm } from "./form.js";
import { loadInstallation, newDocument } from "./installation.js";
import { changeList, isDisruptive, needsConfirmation, planCard } from "./plan.js";
import { forSource, sourceKind, sourceNotice } from "./source.js";
/** @import { DraftState } from "./draft.js" */

const OVERLAP = "Your values replace those of the other change";

export const createPage = (page) =>
  editorPage(page, "Create a cluster", async (installation) => ({ document: newDocument(installation), revision: 0 }));

/** @param {Page} page */
export const clonePage = (page) =>
  editorPage(page, `Clone ${page.params.name}`, async () => {
    const { manifest } = await get(page, "/clusters/{name}", { name: page.params.name });
    const document = await convert(manifest, { cloneAs: page.params.name.slice(0, 52) + "-clone" });
    return { document: setIn(document, "spec.clone.timestamp", page.query.time), revision: 0 };
  });

/** @param {Page} page */
export const editPage = (page) =>
  editorPage(page, `Edit ${page.params.name}`, async () => {
    const stored = await loadCluster(page, page.params.name);
    return { ...stored, document: stored.base };
  });

function editorPage(page, title, loadInitial) {
  /** @type {Resource<Editor>} */
  const editor = poll(page, () => (editor.value ? Infinity : 0), async () => {
    const installation = await loadInstallation(page);
    return new Editor(page, installation, await loadInitial(installation));
  });
  const view = () => [
    h("h1", title),
    editor.value?.view() ?? (errorNotice(editor.error) || empty("Loading…")),
  ];
  return { title, view };
}

class Editor {
  #busy = false; // also guards against a double click, which can precede the redraw that disables the button
  /** @type {API.ClusterPlan} */
  #confirming; // the plan that the user is asked about
  #copied; // the text that is on the clipboard
  #overlaps = [];
  #showAll = false;

  /**
   * @param {Page} page
   * @param {DraftState} initial
   */
  constructor(page, installation, initial) {
    this.page = page;
    this.installation = installation;
    this.draft = new Draft(page, initial);
    this.form = clusterForm(this.draft, installation);
    this.sourceNotice = initial.source && sourceNotice(page, initial.source);
  }

  view() {
    const { draft } = this;
    const setMode = (isText) => (isText ? draft.setText(draft.text) : draft.leaveText());
    const onsubmit = (event) => {
      event.preventDefault();
      this.#submit();
    };
    return [
      h("div.stack", this.#notices()),
      h("form.editor", { novalidate: true, onsubmit, onkeydown: submitOnControlEnter },
        h("div.stack",
          h("div.modes", segments("Edit as", [[false, "Form"], [true, "YAML"]], draft.isText, setMode),
            muted(draft.isText ? "Every field of the manifest can be set here." : "For other fields, switch to YAML.")),
          draft.isText ? textEditor(draft) : this.form()),
        h("aside", planCard(draft, this.installation), this.#manifestCard()),
        this.#footer()),
      this.#confirming && this.#confirmation(),
    ];
  }

  #notices() {
    const { draft } = this;
    const button = (label, onclick) => h("button.link", { onclick }, label);
    return [
      this.sourceNotice?.(),
      draft.restored &&
        notice("info", "Your unsaved changes are still here", button("Discard them", () => draft.discard())),
      !may("operator") && draft.text.includes("(hidden)") && notice("warn", "Some values are hidden from viewers",
        "Replace each (hidden) before you use this manifest."),
    ].filter(Boolean);
  }

  /** Returns the manifest to copy. */
  #definition() {
    const { draft } = this;
    return draft.isText ? draft.text : toYAML(forSource(draft.state.document, draft.state.source));
  }

  #manifestCard() {
    const { base, source } = this.draft.state;
    const before = base && toYAML(this.draft.isText ? base : forSource(base, source));
    const after = this.#definition();
    const isChanged = base && before !== after;
    if (this.draft.isText) return isChanged && card("Changes", null, diffView(before, after));
    const show = (all) => {
      this.#showAll = all;
      this.page.update();
    };
    return card("Manifest", isChanged && segments("Show", [[false, "Changes"], [true, "All"]], this.#showAll, show),
      isChanged && !this.#showAll ? diffView(before, after) : yamlView(after));
  }

  async #copy() {
    if (this.draft.state.source && !(await this.draft.leaveText())) return; // forSource needs a document
    const text = this.#definition();
    try {
      await navigator.clipboard.writeText(text);
      this.#copied = text;
    } catch {
      this.#showAll = true; // the browser has refused; the user can still copy the selection
      await this.page.update();
      if (this.draft.isText) document.querySelector("textarea").select();
      else getSelection().selectAllChildren(document.querySelector(".yaml"));
    }
    this.page.update();
  }

  #footer() {
    const { draft, page } = this;
    const { source } = draft.state;
    const back = page.params.name ? path`#/clusters/${page.params.name}` : "#/clusters";
    const copyLabel = source ? `Copy YAML for ${sourceKind(source)}` : "Copy definition";
    return h("footer.card",
      h("div.summary", { role: "status" }, this.#summary()),
      h("a.button", { href: back, onclick: () => draft.discard() }, source ? "Close" : "Cancel"),
      h("button", { type: "button", class: source && "primary", onclick: () => this.#copy() },
        this.#copied === this.#definition() ? "Copied" : copyLabel),
      // Enter in a field does not submit: without a submit button, browsers leave a form of several inputs alone.
      !source && h("button.primary", { type: "button", disabled: !this.#canSubmit(), onclick: () => this.#submit() },
        draft.isNew ? "Create cluster" : "Apply changes"));
  }

  #summary() {
    const { draft } = this;
    const { plan, error, isCurrent } = draft.outcome;
    const rebase = async () => {
      this.#overlaps = await draft.rebase();
      this.page.update();
    };
    if (error?.isOutdated) {
      return [status("This cluster has changed since you opened it", "warn"),
        h("button", { type: "button", onclick: rebase }, "Merge my changes")];
    }
    if (draft.problems.length > 0) {
      return h("button.link", { type: "button", onclick: () => focusField(draft.problems[0].field) },
        status(count(draft.problems.length, "problem"), "bad"));
    }
    if (!may("operator") && !draft.state.source) {
      return muted(`${session.caller.name} is a viewer. Copy the definition for an operator to apply.`);
    }
    if (session.noQuorum) return status(whyNot("operator"), "bad");
    if (!plan || !isCurrent) return null;
    if (draft.isNew) return status("Ready to create", "good");
    const changes = plan.changes ?? [];
    if (this.#overlaps.length > 0) return status(`${OVERLAP}: ${this.#overlaps.join(", ")}`, "warn");
    if (needsConfirmation(plan)) return status(`${count(changes.length, "change")}; clients are affected`, "warn");
    return changes.length > 0 && status(count(changes.length, "change"), "good");
  }

  // A change is applied only once its plan has been shown. A new cluster cannot harm anything, and need not wait.
  #canSubmit() {
    const { draft } = this;
    const { plan, isCurrent } = draft.outcome;
    return !this.#busy && !whyNot("operator") && !draft.state.source && draft.formProblems.size === 0 &&
      (draft.isNew || (isCurrent && plan?.action === "change" && plan.name === this.page.params.name));
  }

  #submit() {
    /** @type {HTMLFormElement} */
    const form = document.querySelector(".editor");
    // Only the browser knows of a time that is half entered; the manifest has none.
    if (!this.#canSubmit() || !form.reportValidity()) return;

    const { draft } = this;
    if (!draft.isNew && (needsConfirmation(draft.outcome.plan) || this.#overlaps.length > 0)) {
      this.#confirming = draft.outcome.plan;
      this.page.update();
    } else {
      this.#apply();
    }
  }

  async #apply() {
    if (this.#busy) return;
    this.#busy = true;
    this.#confirming = undefined;
    this.page.update();
    const plan = await this.draft.apply();
    if (this.page.signal.aborted) return;
    if (plan) {
      if (!this.draft.isNew) announce(`applied ${count(plan.changes?.length ?? 0, "change")}`);
      location.replace(path`#/clusters/${plan.name}` + (this.draft.isNew ? "/progress" : ""));
      return;
    }
    this.#busy = false;
    await this.page.update();
    focusField(this.draft.problems[0]?.field);
  }

  #confirmation() {
    const { name, changes, wait, lockouts = [] } = this.#confirming;
    const onclose = () => {
      this.#confirming = undefined;
      this.page.update();
    };
    return dialog({ title: `Apply these changes to ${name}?`, onclose },
      this.#overlaps.length > 0 && notice("warn", OVERLAP, this.#overlaps.join(", ")),
      needsConfirmation(this.#confirming) && notice("warn", "They can disconnect applications or lock them out",
        wait && `The restart ${reworded(wait.message)}.`),
      lockouts.map((lockout) => h("div.notice.warn", lockout)),
      changeList(changes.filter((change) => isDisruptive(change) || this.#overlaps.includes(change.path))),
      h("footer",
        h("button", { autofocus: true, onclick: closeDialog }, "Back"),
        h("button.danger", { onclick: () => this.#apply() }, "Apply changes")));
  }
}

/** @param {ViewEvent} event */
function submitOnControlEnter(event) {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) event.currentTarget.requestSubmit();
}

/** @param {Draft} draft */
const textEditor = (draft) =>
  h("textarea.card", {
    "aria-label": "Manifest", value: draft.text, spellcheck: "false", wrap: "off",
    rows: Math.max(24, draft.text.split("\n").length + 2), oninput: (event) => draft.setText(event.target.value),
  });
