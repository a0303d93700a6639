import { h } from "../lib/dom.js";

// Outlines on a grid of 16 by 16.
const PATHS = {
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9ZM10.5 10.5 14 14",
  play: "M5 3v10l8-5Z",
  pause: "M5.5 3v10M10.5 3v10",
  back: "M10 3.5 5.5 8l4.5 4.5",
  forward: "M6 3.5 10.5 8 6 12.5",
  copy: "M5.5 5.5h8v8h-8ZM10.5 5.5v-3h-8v8h3",
  check: "m3 8.5 3.5 3.5L13 4.5",
  close: "m4 4 8 8M12 4l-8 8",
  theme: "M8 2a6 6 0 1 0 6 6.5A4.5 4.5 0 0 1 8 2Z",
  keyboard: "M1.5 4h13v8h-13ZM4.5 6.75h0M8 6.75h0M11.5 6.75h0M5.5 9.5h5",
  signOut: "M6 2.5H2.5v11H6M10.5 5l3 3-3 3M6 8h7.5",
  lock: "M3.5 7.5h9v6h-9ZM5.5 7.5V5a2.5 2.5 0 0 1 5 0v2.5",
  branch: "M4 1v8h8M9.5 6.5 12 9l-2.5 2.5",
};

export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: PATHS[name] }));

export const iconButton = (name, label, onclick, props) =>
  h("button.icon-button", { type: "button", title: label, "aria-label": label, onclick, ...props }, icon(name));
