// Writes manifests as YAML, and compares texts by line. Parsing is left to POST /v1/convert.

import { isMapping } from "./document.js";

// These keys come first, in this order. The others are sorted.
const ORDER = [
  "apiVersion", "kind", "metadata", "spec", "name", "namespace", "teamId", "clone", "numberOfInstances", "postgresql",
  "version", "resources", "requests", "volume", "users", "databases",
];
const rank = (key) => (ORDER.includes(key) ? ORDER.indexOf(key) : ORDER.length + Number(key === "pgctl"));
const byRank = (a, b) => rank(a) - rank(b) || (a < b ? -1 : 1);

// Words, paths, quantities and IPv4 networks, which no version of YAML reads as anything but a string.
const PLAIN = /^([A-Za-z/][\w./-]*|\d+([KMGT]i|[kMGT]B|ms|min|m|s)|[\d.]+\/\d+)$/;
const KEYWORD = /^(y|n|yes|no|on|off|true|false|null)$/i;
const UNPRINTABLE = /[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/g;

function inline(value) {
  if (typeof value === "string" && PLAIN.test(value) && !KEYWORD.test(value)) return value;
  return JSON.stringify(value).replace(UNPRINTABLE, (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
}

function nestedLines(value) {
  if (Array.isArray(value)) return value.map((item) => "- " + inline(item));
  if (!isMapping(value)) return [];
  return Object.keys(value).sort(byRank).flatMap((key) => {
    const nested = nestedLines(value[key]);
    if (nested.length === 0) return `${inline(key)}: ${inline(value[key])}`;
    return [inline(key) + ":", ...nested.map((line) => "  " + line)];
  });
}

export const toYAML = (document) => nestedLines(document).join("\n") + "\n";

export const linesOf = (text) => text.trimEnd().split("\n");

/** Returns the lines of both texts as {sign, text}, with the sign "-", "+" or " ", by longest common subsequence. */
export function diffLines(before, after) {
  const a = linesOf(before);
  const b = linesOf(after);
  const common = Array.from({ length: a.length + 1 }, () => new Uint32Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }

  const lines = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (a[i] === b[j]) {
      lines.push({ sign: " ", text: a[i] });
      i++;
      j++;
    } else if (j === b.length || common[i + 1]?.[j] >= common[i][j + 1]) {
      lines.push({ sign: "-", text: a[i] });
      i++;
    } else {
      lines.push({ sign: "+", text: b[j] });
      j++;
    }
  }
  return lines;
}
