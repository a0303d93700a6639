// The frame around every page.

import { session } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { toggleTheme } from "../lib/theme.js";
import { sentence } from "../lib/wording.js";
import { iconButton } from "./icons.js";
import { dialog, helpLink, notice } from "./widgets.js";

export const logo = () => h("span.logo", h("img", { src: "logo.svg", alt: "" }), "pgctl");

const quorumNotice = () =>
  session.noQuorum && notice("bad", sentence(session.noQuorum),
    "This page may be out of date. Failovers and changes need a quorum.",
    helpLink("quorum-lost", "Runbook: quorum-lost"));

/**
 * @param {{routes: {path: string, label?: string}[], path: string, page: {title: string, view(): View},
 *   signOut(): void, toggleShortcuts(): void}} state
 */
export function shell({ routes, path, page, signOut, toggleShortcuts }) {
  /** @param {{path: string, label?: string}} route */
  const link = (route) =>
    h("a", { href: "#" + route.path, "aria-current": path.startsWith(route.path) ? "page" : null }, route.label);
  return [
    h("header.top-bar",
      h("a", { href: "#/clusters" }, logo()),
      h("nav", { "aria-label": "Main" }, routes.filter((r) => r.label).map(link), helpLink("", "Help")),
      h("span.spacer"),
      session.caller && h("span.muted.caller", `${session.caller.name} · ${session.caller.role}`),
      iconButton("keyboard", "Keyboard shortcuts", toggleShortcuts),
      iconButton("theme", "Switch between light and dark", toggleTheme),
      iconButton("signOut", "Sign out", () => signOut())),
    h("main", { key: page.title }, quorumNotice(), page.view()),
  ];
}

/** @type {[keys: string[], text: string][]} */
const SHORTCUTS = [
  [["/"], "Search"],
  [["j", "k"], "Next or previous row; Enter opens it"],
  [["c", "h", "o", "e"], "Clusters, hosts, operations, events"],
  [["1", "…", "9", "0", "d"], "Tabs of a cluster"],
  [["Space"], "Pause or play pgview and logs"],
  [["←", "→"], "One second back or forward; ten with Shift"],
  [["l"], "Return to the present"],
  [["n"], "In the list, create a cluster; in pgview, show or hide non-backends"],
  [["a"], "Actions of a cluster"],
  [["Ctrl", "Enter"], "Create the cluster, or apply the changes"],
];

export const shortcutsDialog = (onclose) =>
  dialog({ title: "Keyboard shortcuts", onclose },
    h("dl.facts", SHORTCUTS.map(([keys, text]) => [h("dt", keys.map((key) => h("kbd", key))), h("dd", text)])));
