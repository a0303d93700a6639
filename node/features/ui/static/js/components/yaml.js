import { h } from "../lib/dom.js";
import { diffLines, linesOf } from "../lib/yaml.js";

const CONTEXT = 3; // unchanged lines around a change
const TONES = { "+": "good", "-": "bad" };

function line(text, sign) {
  const [, key, rest = text] = text.match(/^(\s*[^\s"]+:)(\s.*|)$/) ?? [];
  return h("div", { class: TONES[sign], "data-sign": sign }, h("span.key", key), rest);
}

const block = (label, lines) => h("div.yaml", { tabindex: 0, role: "region", "aria-label": label }, lines);

export const yamlView = (text) => block("YAML", linesOf(text).map((text) => line(text)));

/** Shows the lines that differ, with some context. */
export function diffView(before, after) {
  const lines = diffLines(before, after);
  const isShown = (i) => lines.slice(Math.max(0, i - CONTEXT), i + CONTEXT + 1).some((l) => l.sign !== " ");
  return block("Changed lines", lines.map((l, i) =>
    isShown(i) ? line(l.text, l.sign) : (i === 0 || isShown(i - 1)) && h("div.muted", { "data-sign": " " }, "…")));
}
