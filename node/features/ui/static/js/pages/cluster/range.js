// The range of the load history that a page shows. It is kept in the URL, as from and to.

import { muted, notice, segments } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { dateMinute } from "../../lib/format.js";
import { get, poll } from "../../lib/poll.js";
import { fullSentence } from "../../lib/wording.js";

const RANGES = ["15m", "1h", "6h", "1d", "7d", "30d"].map((range) => [range, range]);
const DEFAULT_RANGE = "1h";
const MINUTES = { m: 1, h: 60, d: 1440 };
const SAVE_DELAY_MS = 10_000; // from the end of a minute until the hosts have it

/** Polls the load history of the page's cluster. parameters() returns those of the request other than the range. */
export class HistoryRange {
  #earlier = []; // the ranges before each zoom

  /**
   * @param {Page} page
   * @param {() => Pick<ParamsOf<"GET", "/clusters/{name}/load">, "by" | "role" | "compare">} parameters
   */
  constructor(page, parameters) {
    this.page = page;
    this.history = poll(page, 15_000, async () => {
      const params = { name: page.params.name, ...this.#range(), ...parameters() };
      const load = await get(page, "/clusters/{name}/load", params);
      return { ...load, chart: chartSeries(load) };
    });
  }

  #range = () => ({ from: this.page.query.from ?? DEFAULT_RANGE, to: this.page.query.to });

  minutes() {
    const { from, to } = this.#range();
    return to ? Math.round((Date.parse(to) - Date.parse(from)) / 60_000) : parseInt(from) * MINUTES[from.at(-1)];
  }

  /** Changes parameters in the URL, and loads the history again. */
  change(query) {
    this.page.setQuery(query);
    this.history.refresh();
  }

  /** Shows the steps that contain the two times, and those between them. */
  zoom = (first, last = first) => {
    const { from, stepMs } = this.history.value.chart;
    const stepStart = (time) => new Date(time - ((time - from) % stepMs)).toISOString();
    this.#earlier.push(this.#range());
    this.change({ from: stepStart(first), to: stepStart(last + stepMs) });
  };

  controls() {
    const { from, to } = this.#range();
    const zoomOut = () => this.change(this.#earlier.pop() ?? { from: DEFAULT_RANGE, to: undefined });
    return h("div.range",
      muted(to ? `${dateMinute(from)} to ${dateMinute(to)}` : "Drag over a chart to zoom"),
      to && h("button", { onclick: zoomOut }, "Zoom out"),
      segments("Range", RANGES, from, (from) => this.change({ from, to: undefined })));
  }
}

/**
 * Names the hosts whose part of the history is missing.
 * @param {API.Load} load
 */
export const historyWarnings = (load) =>
  h("div.stack", load.problems?.map((text) => notice("neutral", "The charts may have gaps", fullSentence(text))));

/** @param {API.Load} load */
function chartSeries({ from, to, stepMs, points, marks }) {
  /** @type {<T extends {time: string}>(item: T) => Timed<T>} */
  const parseTime = (item) => ({ ...item, time: Date.parse(item.time) });
  return {
    from: Date.parse(from),
    to: Date.parse(to),
    stepMs,
    points: points.map(parseTime),
    marks: marks.map(parseTime),
    completeUntil: Date.now() - SAVE_DELAY_MS,
  };
}
