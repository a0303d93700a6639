// The rollouts to many clusters.

import { Table } from "../components/table.js";
import { card, errorNotice, status } from "../components/widgets.js";
import { may, request } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";

const TONES = { running: "info", done: "good", halted: "bad" };

/** @param {API.FleetRollout} rollout */
function progress({ waves, evidence }) {
  /** @type {(wave: API.Wave, n: number) => string} */
  const describe = (wave, n) =>
    `wave ${n + 1}: ${wave.outcome ?? `${Object.keys(wave.changed ?? {}).length} of ${wave.clusters.length} changed`}`;
  return [
    h("div", waves.map(describe).join(" · ")),
    evidence?.map((e) => h("div", h("strong", e.cluster), `: ${e.message}`)),
  ];
}

/** Returns a view that is empty unless there are rollouts. The latest comes first. */
export function rolloutList(page) {
  const rollouts = poll(page, 2000, async () => (await get(page, "/rollouts")).rollouts.toReversed());
  /** @type {APIError} */
  let failure;

  /** @type {(rollout: API.FleetRollout, action: "pause" | "continue") => Promise<void>} */
  async function steer({ name }, action) {
    failure = undefined;
    try {
      await request("POST", `/rollouts/{name}/${action}`, { params: { name } });
    } catch (error) {
      failure = error;
    }
    rollouts.refresh();
    page.update();
  }

  /** @param {API.FleetRollout} r */
  const button = (r) => may("operator") && [
    r.phase === "running" && h("button", { onclick: () => steer(r, "pause") }, "Pause"),
    r.phase === "paused" && h("button", { onclick: () => steer(r, "continue") }, "Continue"),
  ];
  /** @type {Table<API.FleetRollout>} */
  const table = new Table(page, [
    { label: "Name", cell: (r) => r.name },
    { label: "Work", cell: (r) => r.work },
    { label: "State", cell: (r) => status(r.phase, TONES[r.phase] ?? "neutral") },
    { label: "Created", cell: (r) => dateTime(r.created) },
    { label: "Progress", class: "wrap", cell: progress },
    { label: "", cell: (r) => button(r) || "" },
  ], { key: (r) => r.name, empty: "" });
  return () => rollouts.value?.length > 0 && card("Rollouts", null, errorNotice(failure), table.view(rollouts.value));
}
