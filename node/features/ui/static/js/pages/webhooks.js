// Where the events of each team are sent. The API never returns a URL, and a signing key only once.

import { iconButton } from "../components/icons.js";
import { Table } from "../components/table.js";
import {
  badge, card, closeDialog, codeBlock, dialog, errorNotice, loaded, muted, notice, select, status,
} from "../components/widgets.js";
import { may, request, session } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime } from "../lib/format.js";
import { get, poll } from "../lib/poll.js";
import { sentence } from "../lib/wording.js";

const INSTALLATION = "_installation";
const FORMATS = [["slack", "Slack or Mattermost"], ["alertmanager", "Alertmanager"], ["json", "JSON"]];
const DEFAULT_EVENTS = "error,warning,primary.steady";
const TEST_TIMEOUT_MS = 50_000; // the daemon waits up to 40 s for the delivery

const describe = (team) => (team === INSTALLATION ? "the installation" : `team ${team}`);
const isAdmin = () => may("admin") && !session.caller.team;
const mayChange = (team) => (team === INSTALLATION ? isAdmin() : may("operator"));

/** @param {API.Webhook} webhook */
function state({ error, delivered }) {
  if (error) return [status("Failing:", "bad"), " ", error];
  return delivered ? status("Working", "good") : status("Nothing sent yet", "neutral");
}

export function webhooksPage(page) {
  const webhooks = poll(page, 3000, async () => (await get(page, "/webhooks")).webhooks);
  /** @type {{view(values): View, team: string, url?: string, format?, events?: string, busy?: boolean, error?}} */
  let current; // the open dialog
  /** @type {Partial<API.ChangeResult & API.WebhookResult & {error: APIError}>} */
  let result;
  const testing = new Set();
  /** @type {<F extends (...args: any[]) => unknown>(fn: F) => (...args: Parameters<F>) => void} */
  const change = (fn) => (...args) => {
    fn(...args);
    page.update();
  };
  const open = change((view, values) => (current = { view, ...values }));

  async function test(team) {
    result = undefined;
    testing.add(team);
    page.update();
    result = await request("POST", "/webhooks/{team}/test", { params: { team }, timeoutMs: TEST_TIMEOUT_MS })
      .catch((error) => ({ error }));
    testing.delete(team);
    webhooks.refresh();
    page.update();
  }

  /**
   * A dialog whose button calls run, which returns the result to show.
   * @param {typeof current} values
   * @param {{title: string, label: string, danger?: boolean, run(): Promise<typeof result>}} options
   */
  function form(values, { title, label, danger = false, run }, ...body) {
    /** @param {ViewEvent} event */
    async function onsubmit(event) {
      event.preventDefault();
      if (values.busy) return;
      const element = event.target.closest("dialog");
      values.busy = true;
      values.error = undefined;
      page.update();
      try {
        result = await run();
        element.close();
      } catch (error) {
        values.busy = false;
        values.error = error;
      }
      webhooks.refresh();
      page.update();
    }
    const onclose = change(() => {
      if (values === current) current = undefined;
    });
    return dialog({ title, onclose },
      h("form.stack", { onsubmit },
        h("div.stack", body),
        errorNotice(values.error),
        h("footer",
          h("button", { type: "button", onclick: closeDialog }, "Cancel"),
          h("button", { class: danger ? "danger" : "primary", disabled: Boolean(values.busy) }, label))));
  }

  /** @param {typeof current} values */
  function addDialog(values) {
    const team = () => values.team?.trim() || (isAdmin() ? INSTALLATION : "");
    const input = (label, name, props) =>
      h("label.field", label, h("input", {
        name, value: values[name] ?? "", autocomplete: "off", spellcheck: "false",
        oninput: change((/** @type {ViewEvent} */ event) => (values[name] = event.target.value)), ...props,
      }));
    async function run() {
      const body = { url: values.url.trim(), format: values.format, events: values.events.split(",") };
      const { key } = await request("PUT", "/webhooks/{team}", { params: { team: team() }, body });
      return { message: `the webhook of ${describe(team())} is saved`, key };
    }
    const replaces = webhooks.value.some((webhook) => webhook.team === team());
    return form(values, { title: "Add a webhook", label: replaces ? "Replace it" : "Add it", run },
      input("Team", "team", { required: !isAdmin(), placeholder: isAdmin() && "Empty for all clusters and hosts" }),
      input("URL, which is not shown again", "url", { required: true }),
      h("label.field", "Format", select("Format", FORMATS, values.format, change((value) => (values.format = value)))),
      input("Severities and kinds of events", "events", { required: true }),
      replaces && notice("warn", `${sentence(describe(team()))} already has a webhook.`));
  }

  /** @param {typeof current} values */
  const deleteDialog = (values) =>
    form(values, {
      title: `Delete the webhook of ${describe(values.team)}`, label: "Delete it", danger: true,
      run: () => request("DELETE", "/webhooks/{team}", { params: { team: values.team } }),
    }, h("p", "Its pending events are not sent."));

  /** @param {API.Webhook} webhook */
  const buttons = ({ team }) => [
    h("button", { disabled: testing.has(team), onclick: () => test(team) }, testing.has(team) ? "Testing…" : "Test"),
    " ", h("button", { onclick: () => open(deleteDialog, { team }) }, "Delete…"),
  ];
  /** @type {Table<API.Webhook>} */
  const table = new Table(page, [
    { label: "Team", cell: ({ team }) => (team === INSTALLATION ? muted("All clusters and hosts") : team) },
    { label: "Format", cell: (webhook) => webhook.format },
    { label: "Events", cell: (webhook) => webhook.events?.map((choice) => [badge(choice), " "]) },
    { label: "Pending", numeric: true, cell: (webhook) => webhook.pending },
    { label: "Last delivery", class: "muted", cell: (webhook) => dateTime(webhook.delivered) },
    { label: "Status", class: "wrap", cell: state },
    { label: "Action", cell: (webhook) => (mayChange(webhook.team) ? buttons(webhook) : "") },
  ], { key: (webhook) => webhook.team, empty: "No webhook yet. One sends events to a chat or to Alertmanager." });

  const add = () =>
    open(addDialog, { team: session.caller.team?.split(",")[0], format: "slack", events: DEFAULT_EVENTS });
  const view = () => [
    h("h1", "Webhooks"),
    result && h("div.result",
      errorNotice(result.error) ||
        notice("good", sentence(result.message), result.key && "Its signing key is shown only now:"),
      result.key && codeBlock(result.key),
      iconButton("close", "Dismiss", change(() => (result = undefined)))),
    loaded(webhooks, (all) =>
      card("Deliveries", may("operator") && h("button.primary", { onclick: add }, "Add a webhook…"), table.view(all))),
    current?.view(current),
  ];
  return { title: "Webhooks", view };
}
