import { APIError } from "../../lib/api.js";
import { get, poll } from "../../lib/poll.js";

const TICK_MS = 1000; // the sampler's interval
const JITTER_MS = 250; // a step from one sample must find the next even if that was taken a little late
const MIN_RANGE_MS = 10 * TICK_MS;
const iso = (ms) => new Date(ms).toISOString();

/**
 * Loads the samples and the series of an instance for a moment that the user controls. The mode is "live", "paused"
 * or "replay". Times are milliseconds since the epoch by the clock of the instance's host.
 */
export class Player {
  mode = "live";
  rangeMs = 5 * 60_000;
  #end; // of the charts, unless live
  #clockOffset = 0; // from the browser's clock to the host's

  /** Starts paused at the time `at`, or live if that is NaN. While follows is set, followPrimary changes instance. */
  constructor(page, instance, at, follows) {
    this.page = page;
    this.instance = instance;
    this.follows = follows;

    this.sample = poll(page, () => (this.mode === "paused" ? Infinity : TICK_MS), () => this.#loadSample());
    const seriesInterval = () => (this.mode === "live" ? Math.min(this.rangeMs / 300, 30_000) : Infinity);
    this.series = poll(page, seriesInterval, () => this.#loadSeries());

    this.at = Number.isNaN(at) ? Date.now() : at;
    if (!Number.isNaN(at)) {
      this.mode = "paused";
      this.#end = Math.min(this.#now(), at + this.rangeMs / 2);
    }
  }

  #now = () => Date.now() + this.#clockOffset;

  /** @returns {Promise<Partial<API.Sample> & {isGap?: boolean}>} */
  async #loadSample() {
    if (this.mode === "replay" && this.at + 2 * TICK_MS >= this.#now()) this.goLive();
    if (this.mode === "replay") this.#moveTo(this.at + TICK_MS);
    const live = this.mode === "live";
    try {
      const query = { at: live ? null : iso(this.at + JITTER_MS) };
      const sample = await get(this.page, "/instances/{name}/pgview", { name: this.instance, ...query });
      if (live && this.mode === "live") {
        this.at = Date.parse(sample.time);
        this.#clockOffset = this.at - Date.now();
      }
      return sample;
    } catch (error) {
      if (!live && error instanceof APIError && error.code === "not_found") return { isGap: true };
      throw error;
    }
  }

  /**
   * The result has the times start and end, between which the history exists.
   * @returns {Promise<API.Series & {start: number, end: number}>}
   */
  async #loadSeries() {
    // A history that is shorter than the range gets all the points.
    const to = this.mode === "live" ? this.#now() : this.#end;
    const length = to - Date.parse(this.series.value?.oldest) + TICK_MS;
    const span = Math.round(length > 0 ? Math.min(length, this.rangeMs) : this.rangeMs);
    const query = this.mode === "live" ? { from: `${span}ms` } : { from: iso(to - span), to: iso(to) };
    const series = await get(this.page, "/instances/{name}/pgview/series", { name: this.instance, ...query });
    const [from, end, oldest] = [series.from, series.to, series.oldest].map(Date.parse);
    return { ...series, start: oldest > from && oldest < end ? oldest : from, end };
  }

  // Sets the time, and moves the charts if they do not contain it.
  #moveTo(at) {
    this.at = at;
    if (at > this.#end || at < this.#end - this.rangeMs) this.#center();
  }

  #center() {
    this.#end = Math.max(this.at, Math.min(this.#now(), this.at + this.rangeMs / 2));
    this.series.refresh();
  }

  #setMode(mode) {
    if (this.mode === "live") this.#end = Math.max(this.at, this.series.value?.end ?? 0);
    this.mode = mode;
    this.sample.refresh();
    this.page.update();
    // The URL links to the moment. Browsers limit how often it may change, and a drag of the slider would exceed that.
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.page.setQuery(this.#query()), 300);
  }

  #query() {
    if (this.mode !== "live") return { instance: this.instance, at: iso(this.at) };
    return { instance: this.follows ? null : this.instance, at: null };
  }

  seek(at) {
    this.#setMode("paused");
    this.#moveTo(Math.min(Math.round(at), this.#now()));
  }

  step = (seconds) => this.seek(this.at + seconds * 1000);

  playOrPause = () => this.#setMode(this.mode === "paused" ? "replay" : "paused");

  goLive = () => {
    this.#setMode("live");
    this.series.refresh();
  };

  setRange(ms) {
    this.rangeMs = ms;
    this.#center();
  }

  /** Pauses, and shows the period between two times. */
  zoom(from, to) {
    this.seek((from + to) / 2);
    this.setRange(Math.max(to - from, MIN_RANGE_MS));
  }

  /** Moves to a new primary, unless the user has chosen an instance or is looking at the past. */
  followPrimary(primary) {
    if (this.follows && this.mode === "live" && primary && primary !== this.instance) this.setInstance(primary, true);
  }

  setInstance(instance, follows) {
    this.instance = instance;
    this.follows = follows;
    this.page.setQuery(this.#query());
    for (const resource of [this.sample, this.series]) {
      resource.value = undefined;
      resource.refresh();
    }
  }
}
