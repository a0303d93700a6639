// Entering a moment in the browser's time zone.

import { h } from "../lib/dom.js";
import { localDateTime, zone } from "../lib/format.js";
import { segments } from "./widgets.js";

const rfc3339 = (time) => new Date(time).toISOString().replace(".000", "");

/** Converts between RFC 3339 and the value of a datetime-local input. A repeated time parses to its first occurrence. */
export const LOCAL_TIME = {
  parse: (text) => (Date.parse(text) ? rfc3339(text) : text || undefined),
  format: (time) => (time ? localDateTime(time).replace(" ", "T") : ""),
};

export const timeZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

const CLOCK_CHANGES_MS = [-120, -60, -30, 0, 30, 60, 120].map((minutes) => minutes * 60_000);

/** Asks which moment is meant if the clocks are put back, so that the local form of time occurs twice. */
export function occurrenceChoice(time, onchange) {
  const ms = Date.parse(time);
  const alike = CLOCK_CHANGES_MS.map((shift) => ms + shift).filter((t) => localDateTime(t) === localDateTime(ms));
  if (Number.isNaN(ms) || alike.length < 2) return null;

  const [first, second] = alike;
  const options = [[first, `Before the change (${zone(first)})`], [second, `After the change (${zone(second)})`]];
  return h("div.field.wide", h("span", "The clocks were put back, so this time occurred twice"),
    segments("Occurrence", options, ms, (chosen) => onchange(rfc3339(chosen))));
}
