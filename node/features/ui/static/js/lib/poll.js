import { request } from "./api.js";

const MAX_BACKOFF_MS = 10_000;
const OVERDUE_MS = 4000; // a host that has lost its power sends no error

/**
 * Calls load now and then at an interval, until the user leaves the page. It returns {value, error, loadedAt,
 * isOld, refresh}. value remains the last good one after an error. isOld is true then, and while an answer is overdue.
 * intervalMs may be a function, and Infinity waits for refresh.
 *
 * A call starts only after the previous result was drawn, which browsers postpone in a hidden tab. A slow or hidden
 * page therefore asks less often, instead of piling up requests.
 * @template T
 * @param {Page} page
 * @param {number | (() => number)} intervalMs
 * @param {() => Promise<T> | undefined} load
 * @param {T} [value]
 * @returns {Resource<T>}
 */
export function poll(page, intervalMs, load, value) {
  let wake = () => {};
  let requested = false;
  const resource = {
    value,
    error: undefined,
    loadedAt: undefined,
    isOld: false,
    refresh() {
      requested = true;
      wake();
    },
  };

  page.signal.addEventListener("abort", () => wake());
  queueMicrotask(async () => {
    for (let failures = 0; !page.signal.aborted; ) {
      const started = performance.now();
      requested = false;
      const overdue = setTimeout(() => {
        resource.isOld = true;
        page.update();
      }, OVERDUE_MS);
      try {
        resource.value = await load();
        resource.error = undefined;
        resource.loadedAt = Date.now();
        failures = 0;
      } catch (error) {
        resource.error = error;
        failures++;
      }
      clearTimeout(overdue);
      resource.isOld = failures > 0;
      await page.update();

      const interval = typeof intervalMs === "function" ? intervalMs() : intervalMs;
      const delay = Math.max(interval - (performance.now() - started), Math.min(failures * 1000, MAX_BACKOFF_MS));
      if (requested || page.signal.aborted) continue;
      await new Promise((resolve) => {
        wake = () => resolve(undefined);
        if (delay !== Infinity) setTimeout(resolve, delay);
      });
    }
  });
  return resource;
}

/**
 * Sends a GET request that ends when the user leaves the page.
 * @template {Route<"GET">} R
 * @template {ParamsOf<"GET", R>} P
 * @param {Page} page
 * @param {R} route
 * @param {Exact<P, ParamsOf<"GET", R>>} [params]
 */
export const get = (page, route, params, timeoutMs = 12_000) =>
  request("GET", route, { params, signal: page.signal, timeoutMs });
