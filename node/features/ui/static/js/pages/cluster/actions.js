// What an operator can do to a cluster. Each action asks in a dialog first, and the daemon checks the caller's rights.

import { LOCAL_TIME, occurrenceChoice, timeZone } from "../../components/localtime.js";
import { menu } from "../../components/menu.js";
import { errorNotice, muted, notice, select, toggle } from "../../components/widgets.js";
import { path, queryString, request, whyNot } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime } from "../../lib/format.js";
import { fullSentence, sentence } from "../../lib/wording.js";
import { describeSource } from "../editor/source.js";
import { isCurrent, isUp } from "../hosts.js";
import { hasBackups, windowStart } from "./backups.js";
import { undoChange } from "./changes.js";
import { lockoutNotice } from "./clients.js";
import { actionDialogs } from "./dialog.js";

/**
 * Returns what actionDialogs does, and the views {buttons, backupButtons, drillButton, scrubButton, undoButton}.
 * @param {Page} page
 * @param {Resource<Detail>} cluster
 */
export function clusterActions(page, cluster) {
  const dialogs = actionDialogs(page, cluster);
  const { button } = dialogs;
  const backupButtons = () => [button("Restore to a time", restore), button("Back up now", backUp)];
  /** @param {API.BaseBackup} backup */
  const drillButton = (backup) => button("Verify", drill(backup), { "aria-label": `Verify backup ${backup.id}` });
  const scrubButton = () => button("Scrub now", scrub);
  /** @param {API.DataChange} c */
  const undoButton = (c) =>
    button("Undo", undoChange(c), { "aria-label": `Undo the change of ${c.object ?? c.database}` });
  const buttons = () => headerButtons(cluster.value, dialogs);
  return { ...dialogs, buttons, backupButtons, drillButton, scrubButton, undoButton };
}

/**
 * @param {Detail} detail
 * @param {ReturnType<typeof actionDialogs>} dialogs
 */
function headerButtons({ cluster: c, leadership, instances, status, lastRestore }, { open, button }) {
  if (c.deleted) return button("Undelete", undelete);
  const item = (label, action) => ({ label: label + "…", run: () => open(action), danger: action === remove });
  const last = c.status.replaced?.at(-1);
  const wasRestored = last && (last.version ?? c.spec.version) === c.spec.version; // as opposed to upgraded
  const wasUndone = !c.status.restore && lastRestore?.mode === "revert" && lastRestore.phase === "succeeded";
  const isRunning = leadership && c.spec.instances > 0;
  return [
    h("a.button", { href: path`#/clusters/${c.name}/edit` }, "Edit"),
    menu("Actions", [
      isRunning && instances.length > 1 && status.phase !== "following" && item("Switch over", switchover),
      isRunning && item("Restart", restart),
      isRunning && item(leadership.paused ? "Resume automatic failover" : "Pause automatic failover", pause),
      status.maintenance?.wait && item("Start pending maintenance", startMaintenance),
      isRunning && item(instances.some((i) => i.moveTo) ? "Cancel the move" : "Move an instance", move),
      c.status.migration?.phase === "following" &&
        item(c.status.migration.reversed ? "Roll the cutover back" : "Cut over", cutOver),
      isRunning && hasBackups(c) && item("Back up now", backUp),
      { label: "Clone…", run: () => (location.hash = path`/clusters/${c.name}/clone`) },
      c.spec.clone?.cluster && item(`Refresh from ${c.spec.clone.cluster}`, refresh),
      hasBackups(c) && item("Restore to a time", restore),
      (c.status.restore || wasRestored) && !wasUndone && item("Undo the restore", undoRestore),
      wasRestored && wasUndone && item("Take back the undo", takeBackUndo),
      item("Delete", remove),
    ], whyNot("operator")),
  ];
}

/** @type {(send: (post: Post) => Promise<API.ChangeResult>) => Pick<ActionDialog, "trial" | "run">} */
const tried = (send) => ({
  trial: async (post) => (await send(post)).plan,
  run: async (post) => (await send(post)).message,
});

/** @param {API.MaintenanceRequest} body */
const order = (body) => tried((post) => post("/clusters/{name}/maintenance", body));

/**
 * Offers to act outside the maintenance window, if that is closed.
 * @param {API.StatusResponse} status
 * @param {{now?: boolean}} values
 */
const windowOverride = ({ maintenance: m }, values, set) => m?.nextWindow && [
  notice("info", `The next maintenance window opens at ${dateTime(m.nextWindow)}`),
  toggle("Do not wait for the window", Boolean(values.now), set("now")),
];

/** @param {API.LiveStatus} live */
function standbyState(live) {
  if (!isCurrent(live)) return "does not answer";
  return live.streaming ? `lag ${bytes(live.lagBytes)}` : "not streaming";
}

/** @type {Action<{to: string, now: boolean}>} */
function switchover({ cluster, instances, status }, values, set) {
  const standbys = instances.filter((i) => i.name !== status.primary)
    .map((i) => [i.name, `${i.name} on ${i.host}, ${standbyState(i.live)}`]);
  const body = { to: values.to || undefined, now: values.now || undefined };
  const waitsForWindow = status.maintenance?.nextWindow && !values.now;
  const { trial, run } = tried((post) => post("/clusters/{name}/switchover", body));
  return {
    title: `Switch over ${cluster.name}`, label: "Switch over",
    body: [
      h("p", `A standby takes over from ${status.primary ?? "the primary"}. No commit is lost, but clients reconnect.`),
      h("label.field", "New primary",
        select("New primary", [["", "The best standby"], ...standbys], values.to, set("to"))),
      windowOverride(status, values, set),
    ],
    disabled: waitsForWindow, trial: waitsForWindow ? undefined : trial, run,
  };
}

/**
 * The name by which a cutover accepts a difference.
 * @param {API.Difference} d
 */
function differenceName({ database, object, property = "" }) {
  const path = database ? `${database}/${object}` : object;
  return ["rows", "code", "access"].includes(property) ? `${path}:${property}` : path;
}

/** @type {Action<{plan: API.UpgradePlan, reverse: boolean, checksums: boolean, readers: string, [key: `accept ${string}`]: boolean}>} */
function cutOver({ cluster: { name, status: { migration: m } } }, values, set) {
  const { plan, reverse, checksums } = values;
  const differing = [...new Set(m?.rehearsal?.differences?.map(differenceName))];
  const readers = (values.readers ?? "").split(",").map((role) => role.trim()).filter(Boolean);
  const accept = differing.filter((object) => values[`accept ${object}`]);
  /** @type {API.MigrationRequest} */
  const body = { action: m?.reversed ? "rollback" : "cutover", reverse, checksums, accept, readers, dryRun: !plan, revision: plan?.revision };
  return {
    title: `Cut over ${name}`, label: plan ? "Cut over" : "Show the plan",
    body: plan ? [
      h("p", fullSentence(plan.summary)),
      h("ol", (plan.steps ?? []).map((step) => h("li", sentence(step)))),
      h("ul", (plan.notes ?? []).map((note) => h("li", sentence(note)))),
      ...differing.map((object) => toggle(`Accept that ${object} differs`, accept.includes(object), set(`accept ${object}`))),
    ] : [
      m?.kind === "import" && !m.reversed && toggle("Let the source follow afterwards", Boolean(reverse), set("reverse")),
      m?.kind === "import" && !m.reversed && h("label.field", "Roles that may go on reading the source",
        h("input", {
          name: "readers", placeholder: "reports, monitor", autocomplete: "off", value: values.readers ?? "",
          oninput: (event) => set("readers")(event.target.value),
        })),
      toggle("Compare all rows while writes wait", Boolean(checksums), set("checksums")),
    ],
    async run(post) {
      const result = await post("/clusters/{name}/migration", body);
      return plan ? `the cutover has begun as operation ${result.operation}` : void set("plan")(result);
    },
  };
}

/** @type {Action<{rolling: boolean, pending: boolean, now: boolean}>} */
function restart({ cluster, instances, status }, values, set) {
  const rolling = instances.length > 1 && (values.rolling ?? true);
  return {
    title: `Restart ${cluster.name}`, label: "Restart",
    body: [
      h("p", "The instances restart one at a time, standbys first. Their clients are disconnected."),
      instances.length > 1 && toggle("Switch over before restarting the primary", rolling, set("rolling")),
      toggle("Only instances with parameters that need a restart", Boolean(values.pending), set("pending")),
      windowOverride(status, values, set),
    ],
    ...order({ action: "restart", rolling, pending: values.pending, now: values.now || undefined }),
  };
}

/** @type {Action<{resume: boolean}>} */
function pause({ cluster, leadership }, values) {
  values.resume ??= Boolean(leadership.paused); // the dialog must not turn into its opposite while it is open
  return values.resume ? {
    title: `Resume automatic failover of ${cluster.name}`, label: "Resume", ...order({ action: "resume" }),
    body: h("p", "A failed primary is replaced again, and pending restarts proceed."),
  } : {
    title: `Pause automatic failover of ${cluster.name}`, label: "Pause", ...order({ action: "pause" }),
    body: h("p", "PostgreSQL keeps running, but a failed primary is not replaced and nothing is restarted until you ",
      "resume. To stop the cluster, edit it and set the number of instances to 0."),
  };
}

/** @type {Action} */
const startMaintenance = ({ cluster, status }) => ({
  title: `Start the maintenance of ${cluster.name} now`, label: "Start now", danger: true,
  body: [h("p", "This work no longer waits, and can disconnect clients:"),
    h("ul", status.maintenance?.pending?.map((text) => h("li", sentence(text))))],
  ...order({ action: "start" }),
});

/**
 * @type {Action<{instance: string, to: string, moving: API.InstanceDetail | false, plan: API.InstanceMove,
 *   loading: Promise<void>, hosts: API.HostDetail[], error: APIError}>}
 */
function move({ cluster, instances }, values, set) {
  const title = `Move an instance of ${cluster.name}`;
  values.moving ??= instances.find((i) => i.moveTo) ?? false; // the dialog must keep its meaning while it is open
  const { moving } = values;
  if (moving) {
    return {
      title: `Cancel the move of ${moving.name}`, label: "Cancel the move",
      body: h("p", `It stays on ${moving.host}, and its copy on ${moving.moveTo} is removed.`),
      run: async () => {
        const { operations } = await request("GET", "/operations", { params: { cluster: cluster.name } });
        const op = operations.findLast(({ kind, target }) => kind === "move" && target === moving.name);
        await request("POST", "/operations/{id}/cancel", { params: { id: op.id } });
        return `the move of ${op.target} is canceled; ${op.instance} will be removed`;
      },
    };
  }
  if (values.plan) return confirmMove(title, values.plan);
  values.loading ??= request("GET", "/hosts").then(({ hosts }) => set("hosts")(hosts), set("error"));
  const free = (values.hosts ?? [])
    .filter((host) => isUp(host) && !host.drained && !host.witness && !instances.some((i) => i.host === host.name));
  const body = { instance: values.instance ?? instances.at(-1)?.name, to: values.to ?? free[0]?.name, dryRun: true };
  const choice = (label, name, options) => h("label.field", label, select(label, options, body[name], set(name)));
  return {
    title, label: "Continue", disabled: !body.to,
    body: [
      choice("Instance", "instance", instances.map((i) => [i.name, `${i.name} on ${i.host}`])),
      choice("New host", "to", free.map((host) => [host.name, `${host.name} in ${host.dataCenter}`])),
      values.hosts && free.length === 0 &&
        notice("warn", "Every host is down, is drained or has an instance of this cluster"),
      errorNotice(values.error),
    ],
    async run(post) {
      values.plan = await post("/clusters/{name}/move", body);
    },
  };
}

/** @type {(title: string, plan: API.InstanceMove) => ActionDialog} */
const confirmMove = (title, { instance, from, to, replacement, primary, warnings = [], wait }) => ({
  title, label: "Move",
  body: [
    h("ol",
      h("li", `Create ${replacement} on ${to}, and wait until it has the data`),
      primary && h("li", "Switch over to it; clients reconnect", wait && `. This ${wait.message}`),
      h("li", `Remove ${instance} from ${from}`)),
    warnings.map((warning) => notice("warn", warning)),
  ],
  run: (post) => post("/clusters/{name}/move", { instance, to }).then(() => `the move to ${to} has begun`),
});

/** @type {Action} */
const backUp = ({ cluster }) => ({
  title: `Back up ${cluster.name}`, label: "Back up",
  body: h("p", "A base backup is written to ", h("code", cluster.spec.backup.repository.url),
    ". The cluster stays available. Backups that its retention no longer covers are then removed."),
  run: (post) => post("/clusters/{name}/backups").then(() => "the backup has been requested"),
});

/** @type {Action} */
const refresh = ({ cluster }) => ({
  title: `Refresh ${cluster.name} from ${cluster.spec.clone.cluster}`, label: "Refresh", danger: true, confirmName: true,
  body: h("p", `The data of ${cluster.name} is replaced. Its addresses and passwords stay.`),
  ...tried((post) => post("/clusters/{name}/refresh")),
});

/** @type {(backup: API.BaseBackup) => Action} */
const drill = ({ id }) => ({ cluster }) => ({
  title: `Verify backup ${id}`, label: "Verify",
  body: h("p", "A restore drill restores it into a scratch directory and checks the data. The cluster stays available."),
  run: () => request("POST", "/clusters/{name}/backups/{id}/verify", { params: { name: cluster.name, id } })
    .then(() => "the restore drill has been requested"),
});

/** @type {Action} */
const scrub = ({ cluster }) => ({
  title: `Scrub ${cluster.name}`, label: "Scrub",
  body: h("p", "Each instance is read at full speed, and its checksums are verified. A damaged one is then repaired."),
  run: (post) => post("/clusters/{name}/scrubs").then(() => "the scrubs have been requested"),
});

const ALREADY_UNDONE = "Somebody has already asked to undo the restore, so nothing changes.";

/** @typedef {{plan?: API.RestorePlan, body?: API.RestoreRequest, name?: string}} PlannedRestore */

/**
 * @type {Action<PlannedRestore & {time: string, typed: string, inPlace: boolean, useStandby: boolean,
 *   salvage: boolean}>}
 */
function restore(detail, values, set) {
  const { name } = detail.cluster;
  if (values.plan) return confirmRestore(name, values);
  values.time ??= new Date().toISOString().replace(/\.\d+/, "");
  values.typed ??= LOCAL_TIME.format(values.time);
  const { time } = values;
  function setTyped(text) {
    values.typed = text;
    set("time")(LOCAL_TIME.parse(text) ?? "");
  }
  const oldest = detail.status.recoveryWindows?.[0];
  const option = (inPlace, label, note) => h("label.option",
    h("input", {
      type: "radio", name: "target", checked: Boolean(values.inPlace) === inPlace,
      onchange: () => set("inPlace")(inPlace),
    }), h("strong", label), muted(note));
  return {
    title: `Restore ${name} to a time`, label: "Continue",
    body: [
      h("label.field", `Point in time (${timeZone()})`,
        h("input", {
          type: "datetime-local", step: 1, required: true, autofocus: true, value: values.typed,
          oninput: (event) => setTyped(event.target.value),
        }),
        h("span.help",
          oldest ? `The current backups reach back to ${dateTime(windowStart(oldest))}.` : "There is no backup yet.",
          " The Backups tab shows any earlier periods.")),
      occurrenceChoice(time, set("time")),
      h("div.options", { role: "radiogroup", "aria-label": "Target" },
        option(false, "As a new cluster", `${name} keeps running`),
        option(true, "In place", `${name} keeps running until the new data replaces its own`)),
      values.inPlace &&
        toggle("Rewrite a standby, and open without standbys", Boolean(values.useStandby), set("useStandby")),
      values.inPlace &&
        toggle("Salvage: accept a backup with lost or damaged data", Boolean(values.salvage), set("salvage")),
    ],
    async run(post) {
      const { useStandby, salvage } = values;
      if (values.inPlace) return planRestore(post, values, { time, useStandby, salvage });
      location.hash = path`/clusters/${name}/clone` + queryString({ time });
    },
  };
}

/** @type {Action<PlannedRestore>} */
const undoRestore = ({ cluster }, values) => values.plan ? confirmRestore(cluster.name, values) : {
  title: `Undo the restore of ${cluster.name}`, label: "Continue",
  body: h("p", "This cancels a pending restore, or returns to the data that the last one has replaced."),
  run: (post) => planRestore(post, values, { undo: true }),
};

/** @type {Action<PlannedRestore>} */
const takeBackUndo = ({ cluster }, values) => values.plan ? confirmRestore(cluster.name, values) : {
  title: `Take back the undo of ${cluster.name}`, label: "Continue", danger: true,
  body: notice("warn", "This repeats the restore that was undone",
    `The data that was set aside at ${dateTime(cluster.status.replaced?.at(-1).until)} returns. ` +
    "The present data goes out of service, with all commits since then."),
  run: (post) => planRestore(post, values, { undo: true, again: true }),
};

/**
 * @param {Post} post
 * @param {PlannedRestore} values
 * @param {API.RestoreRequest} body
 */
async function planRestore(post, values, body) {
  values.plan = await post("/clusters/{name}/restore", { ...body, dryRun: true });
  values.body = body;
  values.name = "";
}

/** @type {(name: string, values: PlannedRestore) => ActionDialog} */
const confirmRestore = (name, { plan, body }) => plan.repeated ? {
  title: `Undo the restore of ${name}`, body: h("p", ALREADY_UNDONE),
} : {
  title: `Replace the data of ${name}?`, label: "Replace the data", danger: true, confirmName: true,
  body: [notice("warn", sentence(plan.summary)), h("ol", plan.steps?.map((step) => h("li", sentence(step))))],
  run: (post) => post("/clusters/{name}/restore", { ...body, revision: plan.revision })
    .then(({ summary, repeated }) => (repeated ? ALREADY_UNDONE : "requested to " + summary)),
};

const RETENTIONS = [["7d", "7 days"], ["1d", "1 day"], ["30d", "30 days"], ["0s", "Remove it at once"]];

/** @type {Action<{keep: string, discardWAL: boolean, loading: Promise<void>, clients: API.Client[]}>} */
function remove({ cluster, walAtRisk }, values, set) {
  const title = `Delete ${cluster.name}`;
  const keep = values.keep ?? RETENTIONS[0][0];
  if (cluster.spec.deletionProtection) {
    return { title, body: h("p", "This cluster has deletion protection. First remove that from its manifest.") };
  }
  if (cluster.source) {
    return { title, body: h("p", `This cluster is managed by ${describeSource(cluster.source)}. Remove it there.`) };
  }
  values.loading ??= request("GET", "/clusters/{name}/clients", { params: { name: cluster.name } })
    .then(({ clients }) => set("clients")(clients), () => {}); // a cluster whose hosts are down can be deleted too
  return {
    title, label: "Delete cluster", danger: true, confirmName: true,
    body: [
      h("p", "All instances stop, and their clients are disconnected. ",
        keep === "0s" ? h("strong", "This cannot be undone.") : "You can undelete the cluster while its data is kept."),
      lockoutNotice(values.clients),
      walAtRisk && [
        h("div.notice.warn", `The archive lacks ${walAtRisk}. The data is not removed before that is archived.`),
        toggle("Remove it even then, and lose that WAL", Boolean(values.discardWAL), set("discardWAL")),
      ],
      h("label.field", "Keep the data for", select("Keep the data for", RETENTIONS, keep, set("keep"))),
    ],
    async run() {
      const params = { name: cluster.name, keep, discardWAL: (walAtRisk && values.discardWAL) || undefined };
      const { message } = await request("DELETE", "/clusters/{name}", { params });
      if (keep === "0s") location.hash = "/clusters";
      return message;
    },
  };
}

/** @type {Action} */
const undelete = ({ cluster }) => ({
  title: `Undelete ${cluster.name}`, label: "Undelete",
  body: h("p", "The instances start again with their data.",
    cluster.source && ` From then on, the cluster is no longer managed by ${describeSource(cluster.source)}.`),
  run: async (post) => (await post("/clusters/{name}/undelete")).message,
});
