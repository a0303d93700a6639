import { h } from "../lib/dom.js";

/** Opens the page's menu, if it has one, and moves the focus to the first item. */
export function openMenu() {
  /** @type {HTMLDetailsElement} */
  const details = document.querySelector(".menu");
  if (!details) return;
  details.open = true;
  details.querySelector("button").focus();
}

/**
 * A button that opens a list. An item is {label, run, danger}, or false to leave it out. obstacle is the reason, if there
 * is one, why none can be chosen.
 */
export function menu(label, items, obstacle) {
  /** @param {Record<string, any>} details */
  function close(details) {
    details.open = false;
    details.firstChild.focus(); // a dialog returns the focus here
  }
  /** @param {ViewEvent} event */
  function onkeydown(event) {
    const details = event.currentTarget;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Escape") close(details);
    if (!step) return;
    event.preventDefault();
    details.open = true;
    const buttons = [...details.querySelectorAll("button")];
    const at = buttons.indexOf(event.target);
    buttons.at(at < 0 ? Math.min(step, 0) : (at + step) % buttons.length).focus();
  }
  /**
   * Elements have no property for a handler of focusout.
   * @param {Record<string, any>} details
   */
  const closeOnBlur = (details, isNew) => isNew && details.addEventListener("focusout", (event) => {
    if (!details.contains(event.relatedTarget)) details.open = false;
  });
  /** @param {{label: string, run(): void, danger?: boolean}} item */
  const button = ({ label, run, danger }) => h("button", {
    key: label, type: "button", class: danger && "bad", disabled: Boolean(obstacle),
    onmousedown: (event) => event.preventDefault(), // Safari would take the focus away, which closes the list
    onclick: (event) => {
      close(event.target.closest("details"));
      run();
    },
  }, label);
  return h("details.menu", { onkeydown, rendered: closeOnBlur },
    h("summary.button", label), h("div.card", obstacle && h("p.muted", obstacle), items.filter(Boolean).map(button)));
}
