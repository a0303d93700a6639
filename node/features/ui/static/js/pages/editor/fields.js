// Form controls that are bound to paths of a draft. Each shows the daemon's objections to its path.

import { iconButton } from "../../components/icons.js";
import { toggle } from "../../components/widgets.js";
import { equal } from "../../lib/document.js";
import { h } from "../../lib/dom.js";
import { fullSentence } from "../../lib/wording.js";
/** @import { Draft } from "./draft.js" */

/** @typedef {{path: string, props?: Props, codec?: {parse(text), format(value): string}, [more: string]: any}} Field */

const isWithin = (field = "", path) => field === path || [".", "["].some((mark) => field.startsWith(path + mark));

/** Moves the focus to the control for a manifest field, if the form has one. */
export function focusField(field) {
  const wrappers = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("[data-path]")]);
  const wrapper = wrappers.find((e) => isWithin(field, e.dataset.path));
  wrapper?.closest("details")?.setAttribute("open", "");
  wrapper?.scrollIntoView({ block: "center" });

  /** @type {HTMLElement} */
  const control = wrapper?.querySelector("input, select, button");
  control?.focus({ preventScroll: true });
}

/** @param {Partial<API.Error>} problem */
export const problemText = ({ message, hint }) => [message, hint].map(fullSentence).join(" ").trim();

// A codec converts between a value and the text of an input. Invalid text is passed on for the daemon to explain.
const STRING = { parse: (text) => text || undefined, format: (value) => String(value ?? "") };
export const INTEGER = { ...STRING, parse: (text) => (/^\d{1,9}$/.test(text) ? Number(text) : text || undefined) };
export const LIST = {
  parse: (text) => text.match(/[^\s,]+/g) ?? undefined,
  format: (value) => (value ?? []).join(", "),
};

/** An input for one of the texts in a row of {@link Fields#rows}. */
export const cell = (label, value, onchange, props) =>
  h("input", {
    "aria-label": label, placeholder: label, value, spellcheck: "false", autocomplete: "off",
    oninput: (event) => onchange(event.target.value), ...props,
  });

export class Fields {
  #typed = new Map(); // text by path, which is kept for as long as it means the draft's value
  /** @type {Map<string, {rows: any[][], value: unknown}>} */
  #rows = new Map(); // likewise

  /** @param {Draft} draft */
  constructor(draft) {
    this.draft = draft;
  }

  /**
   * Wraps content with a label, a line of help and the problems at path. content receives the ARIA attributes.
   * @param {Field} field
   */
  wrap({ path, label = null, help = null, wide = false, group = false }, content) {
    const problems = this.draft.problems.filter((p) => isWithin(p.field, path));
    const aria = { "aria-invalid": problems.length > 0, "aria-describedby": path + "-help" };
    return h("div.field", { key: path, class: wide && "wide", "data-path": path },
      group
        ? h("div.field", { role: "group", "aria-label": label, ...aria }, label && h("span", label), content({}))
        : h("label.field", label, content(aria)),
      h("div.help", { id: path + "-help" },
        problems.length > 0 ? problems.map((p) => h("p.problem", problemText(p))) : help));
  }

  /** @param {Field} field */
  text({ path, codec = STRING, props, ...options }) {
    const value = this.draft.get(path);
    const typed = this.#typed.get(path) ?? "";
    /** @param {ViewEvent} event */
    const oninput = ({ target }) => {
      this.#typed.set(path, target.value);
      this.draft.set(path, codec.parse(target.value.trim()));
    };
    return this.wrap({ path, ...options }, (aria) => h("input", {
      name: path, value: equal(codec.parse(typed.trim()), value) ? typed : codec.format(value), oninput,
      spellcheck: "false", autocomplete: "off", autocapitalize: "off", ...aria, ...props,
    }));
  }

  /**
   * choices are [value, label] pairs. The value "" removes the field.
   * @param {Field} field
   */
  select({ path, choices, fallback = "", codec = STRING, ...options }) {
    const { label } = options;
    const value = String(this.draft.get(path) ?? fallback);
    /** @param {ViewEvent} event */
    const onchange = (event) => this.draft.set(path, codec.parse(event.target.value));
    return this.wrap({ path, ...options }, (aria) => h("select",
      { name: path, "aria-label": label, value, onchange, ...aria },
      including(choices, value).map(([value, text]) => h("option", { key: value, value }, text))));
  }

  /**
   * A switch for a Boolean field, or for whatever checked and onchange make of it.
   * @param {Field} field
   */
  toggle({ path, label, checked, onchange, ...options }) {
    return this.wrap({ path, ...options, group: true }, () => toggle(label, checked ?? this.draft.get(path) === true,
      onchange ?? ((on) => this.draft.set(path, on || undefined))));
  }

  /**
   * Check boxes that add values to the list at path. A choice is {name, values}.
   * @param {{name: string, values: string[]}[]} choices
   */
  chips(path, choices) {
    const list = this.draft.get(path) ?? [];
    const change = (values, on) => {
      const next = [...list.filter((value) => !values.includes(value)), ...(on ? values : [])];
      this.draft.set(path, next.length > 0 ? next : undefined);
    };
    return h("div.chips", choices.map(({ name, values }) =>
      h("label.chip", { key: name, title: values.join(", ") },
        h("input", {
          type: "checkbox", checked: values.every((value) => list.includes(value)),
          onchange: (event) => change(values, event.target.checked),
        }), name)));
  }

  /**
   * Edits a mapping as rows of [key, value] or, with isList, a list as rows of [item]. cells(row, replace, rows)
   * returns the controls of a row, in which replace(n, value) changes its nth element. blank is a new row. Rows without
   * a key are left out of the manifest. without(manifest, key) removes what else refers to a row.
   * @param {Field} field
   */
  rows({ path, cells, blank, noun, isList, without, ...options }) {
    const value = this.draft.get(path);
    if (!this.#rows.has(path) || !equal(this.#rows.get(path).value, value)) {
      this.#rows.set(path, { value, rows: isList ? (value ?? []).map((item) => [item]) : Object.entries(value ?? {}) });
      this.draft.formProblems.delete(path);
    }
    const current = () => this.#rows.get(path).rows; // several events can precede a redraw
    const write = (rows) => {
      const entries = rows.map(([key, value]) => [key.trim(), value]).filter(([key]) => key !== "");
      const keys = entries.map(([key]) => key);
      const repeated = keys.find((key, i) => keys.indexOf(key) !== i);
      if (repeated) this.draft.formProblems.set(path, `"${repeated}" is listed twice`);
      else this.draft.formProblems.delete(path);
      const value = keys.length === 0 ? undefined : isList ? keys : Object.fromEntries(entries);
      this.#rows.set(path, { rows, value });
      this.draft.set(path, value);
    };
    const add = async ({ currentTarget: button }) => {
      write([...current(), blank]);
      await this.draft.page.update();
      button.previousSibling.lastChild.querySelector("input, select").focus();
    };
    const remove = (i) => (event) => {
      event.currentTarget.closest(".rows").nextSibling.focus();
      const key = current()[i][0].trim();
      write(current().toSpliced(i, 1));
      const isGone = !current().some(([other]) => other.trim() === key);
      if (without && isGone) this.draft.edit((manifest) => without(manifest, key));
    };
    return this.wrap({ path, ...options, wide: true, group: true }, () => [
      h("div.rows", current().map((row, i) => h("div",
        cells(row, (n, next) => write(current().with(i, current()[i].with(n, next))), current()),
        iconButton("close", `Remove this ${noun}`, remove(i))))),
      h("button.link", { type: "button", onclick: add }, `Add a ${noun}`),
    ]);
  }
}

/** Adds value to choices if it is missing, so that a select cannot hide what the manifest says. */
export const including = (choices, value, label = value) =>
  choices.some(([choice]) => choice === value) ? choices : [...choices, [value, label]];
