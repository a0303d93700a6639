// Small building blocks. A tone is "good", "warn", "bad", "info" or "neutral".

import { session } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { clock } from "../lib/format.js";
import { fullSentence, sentence } from "../lib/wording.js";
import { icon, iconButton } from "./icons.js";

export const HEALTH_TONES = { down: "bad", degraded: "warn", creating: "info", healthy: "good", stopped: "neutral" };

export const badge = (text, tone = "neutral") => h("span.badge", { class: tone }, text);
export const status = (text, tone) => h("span.status", { class: tone }, text);

/**
 * Shows the health of a cluster as a badge or a status. A daemon without a quorum may be on the smaller side of a
 * partition, while the cluster serves on the other.
 */
export const healthView = (show, health) =>
  session.noQuorum ? show("Unknown", "neutral") : show(sentence(health), HEALTH_TONES[health]);

export const muted = (...content) => h("span.muted", content);
export const empty = (...content) => h("p.empty", content);

/** A titled section. tools are shown to the right of the title. */
export const card = (title, tools, ...content) =>
  h("section.card", h("header", h("h2", title), tools), content);

export const figure = (label, value, note) =>
  h("div.figure", h("span.label", label), h("strong", value), note && h("span.muted", note));

export const notice = (tone, title, ...details) =>
  h("div.notice", { class: tone, role: tone === "bad" ? "alert" : "status" },
    h("strong", title), details.filter(Boolean).map((detail) => h("span", detail)));

/** Links to a runbook or guide. topic is what `pgctl explain` takes, such as the code of a problem. */
export const helpLink = (topic, text) => h("a", { href: `help/${topic}`, target: "_blank" }, text);

/**
 * @param {APIError} error
 * @param {string} [note]
 */
export const errorNotice = (error, note) =>
  error && notice("bad", sentence(error.message), fullSentence(error.hint), note);

/**
 * Shows view(value) of a polled resource, with a notice while it cannot be refreshed.
 * @template T
 * @param {Resource<T>} resource
 * @param {(value: T) => View} view
 */
export function loaded({ value, error, loadedAt, isOld }, view) {
  return [
    errorNotice(error, value && loadedAt && `The data below is from ${clock(loadedAt)}.`),
    value ? h("div.stack", { class: isOld && "stale" }, view(value)) : !error && empty("Loading…"),
  ];
}

/** @param {Props} [props] */
export const searchBox = (label, value, oninput, props) =>
  h("label.search", icon("search"),
    h("input", {
      type: "search", placeholder: label, "aria-label": label, value: value ?? "", spellcheck: "false",
      oninput: oninput && ((event) => oninput(event.target.value)), ...props,
    }),
    h("kbd", "/"));

/** Returns a test for whether its arguments contain every word of search. */
export function matcher(search) {
  const words = (search ?? "").toLowerCase().split(/\s+/);
  return (...fields) => {
    const text = fields.flat().join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  };
}

/** options are [value, label] pairs. */
export const select = (label, options, value, onchange) =>
  h("select", { "aria-label": label, value: value ?? "", onchange: (event) => onchange(event.target.value) },
    options.map(([value, text]) => h("option", { key: value, value }, text)));

export const segments = (label, options, selected, onchange) =>
  h("div.segments", { role: "group", "aria-label": label }, options.map(([value, text]) =>
    h("button", { type: "button", "aria-pressed": value === selected, onclick: () => onchange(value) }, text)));

export const toggle = (label, checked, onchange) =>
  h("label.toggle",
    h("input", { type: "checkbox", role: "switch", checked, onchange: (event) => onchange(event.target.checked) }),
    label);

/** A bar that is filled to a fraction from 0 to 1, or nothing if that is unknown. */
export const meter = (fraction, tone = "info") =>
  Number.isFinite(fraction) && h("span.meter", { class: tone }, h("span", { style: { width: `${fraction * 100}%` } }));

export function codeBlock(text) {
  const copy = async ({ currentTarget: button }) => {
    getSelection().selectAllChildren(button.previousSibling);
    await navigator.clipboard?.writeText(text).catch(() => {}); // the user can still copy the selection
  };
  return h("div.code", h("pre", text), iconButton("copy", "Copy", copy));
}

/** @param {ViewEvent} event */
export const closeDialog = (event) => event.target.closest("dialog").close();

/**
 * A modal dialog, which is open for as long as the view contains it.
 * @param {{title: string, onclose: () => void}} options
 */
export const dialog = ({ title, onclose }, ...content) =>
  h("dialog", { "aria-label": title, onclose, rendered: (element, isNew) => isNew && element.showModal() },
    h("header", h("h2", title), iconButton("close", "Close", closeDialog)),
    h("div.stack", content));
