// Charts of values over time. The curves are an SVG that is stretched to its element; all text is HTML on top of it.

import { h } from "../lib/dom.js";
import { dateMinute, dateTime, duration, zone } from "../lib/format.js";
import { timeTicks, valueTicks } from "../lib/ticks.js";
import { sentence } from "../lib/wording.js";

const TIME_LABEL_PX = 56;
const MARK_LABEL_PX = 84;
const NEAR_PX = 5; // a shorter drag is a click, and a mark this close is under the pointer

/** The kinds of marks. Where labels would overlap, the first kind wins. */
export const MARKS = {
  primary: { label: "New primary", color: "amber" },
  manifest: { label: "Manifest", color: "violet" },
  backup: { label: "Backup", color: "gray" },
};

/**
 * @template {{time: number, outage?: string}} [Point={time: number, outage?: string}]
 * @typedef {object} Series Times are milliseconds since the epoch.
 * @property {number} from
 * @property {number} to
 * @property {number} stepMs
 * @property {Point[]} points oldest first; each has the time at which it begins, and may have the text of an outage
 * @property {number} [minGapMs] shorter times without a point are bridged; by default a step
 * @property {number} [completeUntil] later points may still arrive, so their absence is no gap
 * @property {Timed<API.Mark>[]} [marks]
 */

/**
 * @template Point
 * @typedef {{label: string, color?: string, value: (point: Point) => number | undefined}} Line
 */

/**
 * @template [Point=any]
 * @typedef {object} Options
 * @property {string} title unique in its group
 * @property {string} unit
 * @property {Line<Point>[]} lines
 * @property {(value: number) => string} format
 * @property {Line<Point>} [limit] is drawn dashed
 * @property {number} [maxHeadroom] the axis leaves out a limit that is more than so many times the peak
 * @property {number} [minTop] the axis reaches at least this far, so that noise stays flat; by default 1
 * @property {number} [maxTop] and at most this far
 * @property {boolean} [binary] the values are bytes
 * @property {boolean} [stacked]
 * @property {boolean} [bars] draws each step as a bar
 * @property {number} [moment] a time to point out, whose values the legend shows instead of the latest
 */

/**
 * @typedef {ReturnType<typeof layOut>} Plot
 * @typedef {{time: number, end: number}} Period
 * @typedef {Period & {low: number, high: number}} Piece
 */

/** The charts of a page, which share one cursor. A drag calls onzoom(from, to), and a click onpick(time). */
export class ChartGroup {
  #widths = new Map(); // of the plots in pixels, by title
  /** @type {{title: string, fraction: number}} */
  #hover; // the fraction is of the width
  #dragStart; // a fraction of the width

  constructor(page, onzoom, onpick = (_time) => {}) {
    this.page = page;
    this.onzoom = onzoom;
    this.onpick = onpick;
  }

  /**
   * @template {{time: number}} Point
   * @param {Series<Point>} series
   * @param {Options<Point>} options
   */
  view(series, options) {
    const { title, unit, format, moment } = options;
    const plot = layOut(series, options, this.#widths.get(title) ?? 400);
    const hovered = this.#hover && plot.timeAt(this.#hover.fraction);
    const cursor = hovered ?? moment;
    const dragged = this.#dragStart === undefined ? undefined : plot.timeAt(this.#dragStart);

    return h("section.card.chart", { key: title, class: options.bars && "tall", "aria-label": title },
      h("header", h("h2", title, " ", h("span.muted", unit))),
      h("div.plot", this.#handlers(title, plot),
        plot.gaps.map((gap) => band("gap", plot, gap, plot.pixels(gap.end - gap.time) > 80 && "No samples")),
        plot.steps.filter((step) => step.outage).map((step) => band("outage", plot, step)),
        plot.ticks.map((value) =>
          h("div.y-tick", { key: value, style: { top: `${plot.y(value)}%` } }, h("span", format(value)))),
        timeAxis(plot),
        curves(plot, options),
        markLines(plot),
        cursor !== undefined && h("div.cursor", { key: "cursor", style: { left: `${plot.x(cursor)}%` } }),
        dragged && hovered &&
          band("selection", plot, { time: Math.min(dragged, hovered), end: Math.max(dragged, hovered) }),
        this.#hover?.title === title && tooltip(plot, options, hovered)),
      h("div.legend",
        readings(options, cursor === undefined ? plot.latest : plot.stepAt(cursor)),
        plot.steps.some((step) => step.outage) && h("div.reading.outage", h("span", "PostgreSQL was down"))));
  }

  /** @returns {Props} */
  #handlers(title, plot) {
    /** @param {ViewEvent} event */
    const move = ({ clientX, currentTarget }) => {
      /** @type {DOMRect} */
      const { left, width } = currentTarget.getBoundingClientRect();
      this.#hover = { title, fraction: clamp((clientX - left) / width, 0, 0.9999) };
      this.page.update();
      return this.#hover.fraction;
    };
    return {
      onpointermove: move,
      onpointerdown: (event) => {
        if (event.button !== 0) return;
        event.currentTarget.setPointerCapture(event.pointerId);
        this.#dragStart = move(event);
      },
      onpointerup: (event) => {
        if (this.#dragStart === undefined) return;
        const [from, to] = [this.#dragStart, move(event)].map(plot.timeAt).sort((a, b) => a - b);
        this.#dragStart = undefined;
        if (plot.pixels(to - from) < NEAR_PX) this.onpick(to);
        else this.onzoom(from, to);
      },
      onpointerleave: () => {
        this.#hover = undefined;
        this.#dragStart = undefined;
        this.page.update();
      },
      rendered: (element, isNew) => isNew && this.#watchWidth(title, element),
    };
  }

  #watchWidth(title, element) {
    const observer = new ResizeObserver(() => {
      if (!element.isConnected) return observer.disconnect();
      this.#widths.set(title, element.clientWidth);
      this.page.update();
    });
    observer.observe(element);
  }
}

const clamp = (value, low, high) => Math.min(Math.max(value, low), high);

/**
 * Computes the geometry of a chart. x and y return percentages, from the top left.
 * @param {Series} series
 * @param {Options} options
 */
function layOut(series, options, width) {
  const { from, to, stepMs, points, marks = [], minGapMs = stepMs, completeUntil = to } = series;
  const steps = points.map((point, n) => {
    const next = points[n + 1]?.time ?? Infinity;
    const end = point.time + stepMs;
    return { ...point, end: next - end < minGapMs ? next : end };
  });
  const gaps = [...steps, { time: Math.min(to, completeUntil) }]
    .map((next, n) => ({ time: steps[n - 1]?.end ?? from, end: next.time }))
    .filter((gap) => gap.end - gap.time >= minGapMs);
  const endsInGap = gaps.at(-1)?.time === steps.at(-1)?.end;

  const layers = stack(steps, options.lines, options.stacked);
  const [limits = []] = stack(steps, options.limit ? [options.limit] : [], false);
  const ticks = valueTicks(axisPeak(layers.flat(), limits, options), options.binary);
  const top = ticks.at(-1);

  return {
    from, to, stepMs, width, marks, steps, gaps, layers, ticks,
    limits: limits.filter((piece) => piece.high <= top),
    latest: endsInGap ? undefined : steps.at(-1),
    x: (time) => Number((100 * clamp((time - from) / (to - from), 0, 1)).toFixed(2)),
    y: (value) => Number((100 - 100 * Math.min(value / top, 1)).toFixed(2)),
    pixels: (ms) => (ms / (to - from)) * width,
    timeAt: (fraction) => Math.round(from + fraction * (to - from)),
    stepAt: (time) => steps.find((step) => step.time <= time && time < step.end),
  };
}

/**
 * Returns for each line its pieces {time, end, low, high}: one for each step in which it has a value.
 * @param {Period[]} steps
 * @param {Line<any>[]} lines
 */
function stack(steps, lines, stacked) {
  const floors = steps.map(() => 0);
  return lines.map((line) => steps.flatMap((step, n) => {
    const value = line.value(step);
    if (value == null) return [];
    const low = floors[n];
    if (stacked) floors[n] += value;
    return { time: step.time, end: step.end, low, high: low + value };
  }));
}

function axisPeak(pieces, limits, { minTop = 1, maxTop = Infinity, maxHeadroom = Infinity }) {
  const peak = Math.max(minTop, ...pieces.map((piece) => piece.high));
  const near = limits.map((piece) => piece.high).filter((limit) => limit <= maxHeadroom * peak);
  return Math.min(Math.max(peak, ...near), maxTop);
}

/**
 * Splits pieces into runs without gaps.
 * @param {Piece[]} pieces
 */
function runsOf(pieces) {
  const runs = [];
  pieces.forEach((piece, n) => {
    if (pieces[n - 1]?.end !== piece.time) runs.push([]);
    runs.at(-1).push(piece);
  });
  return runs;
}

/**
 * @param {Plot} plot
 * @param {Options} options
 */
function curves({ x, y, layers, limits }, { title, lines, bars = false }) {
  const at = (time, value) => `${x(time)} ${y(value)}`;
  /** @param {Piece[]} run */
  const stairs = (run, side) => run.flatMap((p) => [at(p.time, p[side]), at(p.end, p[side])]);
  /**
   * A slope reaches both ends of its run, so that a single step is visible too.
   * @param {Piece[]} run
   */
  const slope = (run, side) => [
    at(run[0].time, run[0][side]),
    ...run.map((p) => at((p.time + p.end) / 2, p[side])),
    at(run.at(-1).end, run.at(-1)[side]),
  ];
  const edge = bars ? stairs : slope;
  const outline = (run) => [...edge(run, "high"), ...edge(run, "low").reverse()];
  const trace = (pieces, corners) => runsOf(pieces).map((run) => "M" + corners(run, "high").join("L")).join("");

  return h("svg",
    { key: "curves", viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": title },
    layers.map((pieces, n) => h("g", { class: lines[n].color },
      h(bars ? "path.bars" : "path.area", { d: trace(pieces, outline) }),
      !bars && h("path.line", { d: trace(pieces, slope) }))).reverse(),
    h("path.limit", { d: trace(limits, stairs) }));
}

/**
 * @param {string} kind
 * @param {Plot} plot
 * @param {Period} period
 */
const band = (kind, { x }, { time, end }, label = undefined) =>
  h("div.band", { key: kind + time, class: kind, style: { left: `${x(time)}%`, width: `${x(end) - x(time)}%` } },
    label);

/** @param {Plot} plot */
function timeAxis({ from, to, width, x, pixels }) {
  /** @param {{time: number}} tick */
  const fits = ({ time }) => pixels(time - from) > 20 && pixels(to - time) > 10;
  return h("div.time-axis", { key: "times" },
    h("b.zone", zone(to)),
    timeTicks(from, to, width / TIME_LABEL_PX).filter(fits)
      .map(({ time, label }) => h("span.x-tick", { style: { left: `${x(time)}%` } }, label)));
}

/** @param {Plot} plot */
function markLines({ marks, from, width, x, pixels }) {
  const taken = []; // the left ends of the labels, in pixels
  return Object.entries(MARKS).map(([kind, { label, color }]) =>
    marks.filter((mark) => mark.kind === kind).reverse().map(({ time }, n) => {
      const position = pixels(time - from);
      const flipped = position + MARK_LABEL_PX > width;
      const left = flipped ? position - MARK_LABEL_PX : position;
      const hasRoom = taken.every((other) => Math.abs(other - left) >= MARK_LABEL_PX);
      if (hasRoom) taken.push(left);
      return h("div.time-mark", { key: kind + n, class: color, style: { left: `${x(time)}%` } },
        hasRoom && h("span", { class: flipped && "flipped" }, label));
    }));
}

/**
 * The name and value of each line in a step, which is undefined in a gap.
 * @param {Options} options
 */
function readings({ lines, format, limit = undefined }, step) {
  return [...lines, limit].filter(Boolean).map((line) =>
    h("div.reading", { class: line.color ?? "dashed" },
      h("span", line.label), h("b", format(step && line.value(step)))));
}

/**
 * @param {Plot} plot
 * @param {Options} options
 */
function tooltip(plot, options, time) {
  const step = plot.stepAt(time);
  const formatTime = plot.stepMs % 60_000 === 0 ? dateMinute : dateTime;
  const marks = plot.marks.filter((mark) => plot.pixels(Math.abs(mark.time - time)) <= NEAR_PX);
  const total = () => options.lines.reduce((sum, line) => sum + (line.value(step) ?? 0), 0);

  /**
   * It is beside the cursor, on the side that has more room, and stays within the window.
   * @param {HTMLElement} element
   */
  function place(element) {
    const box = element.parentElement.getBoundingClientRect();
    const cursor = box.left + plot.pixels(time - plot.from);
    const left = plot.x(time) < 50 ? cursor + 10 : cursor - 10 - element.offsetWidth;
    element.style.left = `${clamp(left, 0, innerWidth - element.offsetWidth) - box.left}px`;
  }

  return h("div.tooltip", { key: "tooltip", role: "tooltip", rendered: place },
    h("p", h("strong", formatTime(step?.time ?? time)), step && h("span.muted", ` · ${duration(plot.stepMs)}`)),
    step ? readings(options, step) : h("p.muted", "No samples"),
    step && options.stacked && h("div.reading", h("span", "Total"), h("b", options.format(total()))),
    step?.outage && h("p.problem", step.outage),
    marks.slice(-3).map((mark) => h("p.event", h("span.muted", dateTime(mark.time)), sentence(mark.text))));
}
