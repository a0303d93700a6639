// Shows what the daemon would do with a draft, or why it would refuse it.

import { badge, card, muted, notice } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";
import { reworded, sentence } from "../../lib/wording.js";
import { focusField, problemText } from "./fields.js";
/** @import { Draft } from "./draft.js" */
/** @import { Installation } from "./installation.js" */

// Any other effect, including one that a later version adds, needs a confirmation; see api.Effect.
const HARMLESS = ["none", "create", "reload", "sql", "endpoints", "sync rule", "add instance", "start"];
/** @param {API.Change} change */
export const isDisruptive = (change) => !HARMLESS.includes(change.effect);
/** @param {API.ClusterPlan} plan */
export const needsConfirmation = ({ changes = [], lockouts = [] }) => lockouts.length > 0 || changes.some(isDisruptive);

/** @param {string} path */
const shortPath = (path) => path.replace(/^spec\.(postgresql\.parameters\.|pgctl\.)?/, "");

/** @param {API.Change[]} changes */
export const changeList = (changes) =>
  h("ul.changes", changes.map((c) => h("li",
    h("div",
      h("code", { title: c.path }, shortPath(c.path)), " ",
      c.from && [h("del", c.from), c.to && " → "], c.to && h("strong", c.to),
      c.reason && h("p.muted", sentence(c.reason))),
    !["none", "create"].includes(c.effect) && badge(c.effect, isDisruptive(c) ? "warn" : "neutral"))));

/** @param {Draft} draft */
export function planCard(draft, installation) {
  const { plan, error, isCurrent } = draft.outcome;
  const isWaiting = !isCurrent && Boolean(plan || error);
  return card("Plan", isWaiting && muted("Updating…"),
    h("div.body.stack.plan", { class: isWaiting && "stale", "aria-busy": isWaiting },
      problems(draft, error),
      plan && details(draft, plan, installation),
      !plan && !error && muted(draft.isNew ? "Enter a name to see the hosts and the DNS name." : "Planning…")));
}

/**
 * @param {Draft} draft
 * @param {APIError} error
 */
function problems(draft, error) {
  if (error?.isOutdated) return muted("There is no plan until your changes are merged.");
  if (draft.isText && error) {
    return h("pre.notice.bad", reworded(error.message), error.hint && ` (${reworded(error.hint)})`);
  }
  return draft.problems.map((p) => h("div.notice.bad",
    p.field && h("button.link", { type: "button", onclick: () => focusField(p.field) }, shortPath(p.field)),
    h("span", problemText(p))));
}

/**
 * @param {API.ClusterPlan} plan
 * @param {Installation} installation
 */
function details(draft, plan, installation) {
  const changes = plan.changes ?? [];
  const data = changes.find((c) => c.path === "data");
  const explained = changes.filter((c) => c.reason);
  /** @param {string} text */
  const warning = (text) => h("div.notice.warn", reworded(draft.isText ? text : text.replace(/^line \d+: /, "")));
  return [
    h("dl.facts",
      plan.dnsName && [h("dt", "DNS name"), h("dd", h("code.dns-name", plan.dnsName),
        !installation.hasZone && h("p.muted", "Applications can use it once an admin has set up the DNS zone."))],
      plan.newHosts && [h("dt", draft.isNew ? "Hosts" : "New hosts"), h("dd.chips", plan.newHosts.map((name) =>
        h("span.chip.host", name, muted(installation.hosts.find((host) => host.name === name)?.dataCenter))))],
      data && [h("dt", "Data"), h("dd", sentence(data.to))]),
    [...(plan.warnings ?? []), ...(plan.drift ?? [])].map(warning),
    plan.wait && notice("info", `The restart ${reworded(plan.wait.message)}`),
    draft.isNew
      ? explained.length > 0 && h("details",
        h("summary", `Defaults and tuned values (${explained.length})`), changeList(explained))
      : changes.length > 0 ? changeList(changes) : muted("No changes yet."),
  ];
}
