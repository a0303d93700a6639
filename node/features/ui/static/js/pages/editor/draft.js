import { request, session } from "../../lib/api.js";
import { getIn, merge, setIn } from "../../lib/document.js";
import { get, poll } from "../../lib/poll.js";
import { toYAML } from "../../lib/yaml.js";

/**
 * @typedef {Partial<Awaited<ReturnType<typeof loadCluster>>> & {document: Manifest, text?: string}} DraftState
 * @typedef {{text: string, revision: number, plan?: API.ClusterPlan, error?: APIError}} Outcome
 */

const TYPING_MS = 250; // pause after which a change is planned
const REPLAN_MS = 10_000; // notices changes of the hosts, and those that others make to the cluster

// Drafts outlast a change of page, but not a reload.
addEventListener("beforeunload", (event) => session.memory.drafts.size > 0 && event.preventDefault());

/** @type {(manifest: string, params?: ParamsOf<"POST", "/convert">) => Promise<Manifest>} */
export const convert = async (manifest, params) =>
  (await request("POST", "/convert", { body: manifest, params })).document;

/**
 * Returns a stored cluster as {base, revision, source, placed, oldestVersion}. base is its manifest as a document, and
 * placed names its hosts. oldestVersion is below the declared one while an upgrade may still be withdrawn.
 */
export async function loadCluster(page, name) {
  const { cluster, manifest, instances } = await get(page, "/clusters/{name}", { name });
  const { revision, source, spec, status: { upgrade } } = cluster;
  return {
    base: await convert(manifest), revision, source,
    placed: instances.filter((i) => i.desired !== "removed").map((i) => i.host),
    oldestVersion: upgrade && upgrade.phase !== "completed" ? upgrade.from : spec.version,
  };
}

/**
 * A manifest that is being written, and the daemon's plan for it. The form changes single paths of the whole
 * document, so the fields that it does not know are kept.
 */
export class Draft {
  /** Problems that the manifest cannot express, such as a repeated key, by path. */
  formProblems = new Map();
  /** @type {Map<string, DraftState>} */
  #unsaved = session.memory.drafts;
  #timer;
  /** @type {Outcome} */
  #failure; // of the last attempt to apply or convert

  /**
   * initial is {document, revision, base, source}; a new cluster has revision 0 and no base. The state also has text
   * while the user edits the YAML instead of the document.
   * @param {Page} page
   * @param {DraftState} initial
   */
  constructor(page, initial) {
    this.page = page;
    this.key = location.hash;
    this.initial = initial;
    this.restored = this.#unsaved.has(this.key);
    /** @type {DraftState} */
    this.state = this.#unsaved.get(this.key) ?? initial;
    this.planner = poll(page, REPLAN_MS, () => this.#plan());
  }

  get isNew() {
    return this.state.revision === 0;
  }

  get isText() {
    return this.state.text !== undefined;
  }

  get text() {
    return this.state.text ?? toYAML(this.state.document);
  }

  /** The latest {plan} or {error}. Unless isCurrent, it is about an earlier text. */
  get outcome() {
    const latest = this.#failure?.text === this.text ? this.#failure : this.planner.value;
    return { ...latest, isCurrent: latest?.text === this.text && latest.revision === this.state.revision };
  }

  /**
   * All reasons why the draft cannot be applied, as {field, message, hint}.
   * @returns {Partial<API.Error>[]}
   */
  get problems() {
    const { error, plan } = this.outcome;
    const local = [...this.formProblems].map(([field, message]) => ({ field, message }));
    return [...local, ...(error?.problems ?? plan?.missingSecrets ?? [])];
  }

  get = (path) => getIn(this.state.document, path);

  /** Reports whether path is set, now or in the stored cluster. The form then shows it, whatever the hosts can do. */
  uses = (path) => Boolean(this.get(path) || getIn(this.state.base, path));

  /** @param {(document: Manifest) => Manifest} change */
  edit = (change) => this.#change({ document: change(this.state.document) });

  set = (path, value) => this.edit((document) => setIn(document, path, value));

  setText(text) {
    this.formProblems.clear();
    this.#change({ text });
  }

  #change(changes) {
    this.state = { ...this.state, ...changes };
    this.#unsaved.set(this.key, this.state);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.planner.refresh, TYPING_MS);
    this.page.update();
  }

  discard() {
    this.state = this.initial;
    this.restored = false;
    this.#failure = undefined;
    this.#unsaved.delete(this.key);
    this.planner.refresh();
    this.page.update();
  }

  /** Returns from the YAML to the form, and reports whether the YAML was valid. */
  leaveText = () => this.#attempt(async (text) => {
    if (!this.isText) return;
    const unedited = text === toYAML(this.state.document); // it need not be valid yet
    const document = unedited ? this.state.document : await convert(text);
    if (this.text === text) this.#change({ document, text: undefined });
  });

  /** Moves the user's changes onto the cluster as it is now. It returns the paths that both have changed. */
  async rebase() {
    const overlaps = [];
    if (!(await this.leaveText())) return overlaps;
    await this.#attempt(async () => {
      const latest = await loadCluster(this.page, this.page.params.name);
      this.initial = { ...latest, document: latest.base };
      this.#change({ ...latest, document: merge(this.state.base, this.state.document, latest.base, overlaps) });
    });
    return overlaps;
  }

  /** Stores the manifest unless the cluster has changed or, if new, exists. It returns the plan that was applied. */
  async apply() {
    /** @type {API.ClusterPlan} */
    let plan;
    await this.#attempt(async (body) => {
      [plan] = (await request("POST", "/apply", { body, params: { revision: this.state.revision } })).clusters;
      this.#unsaved.delete(this.key);
    });
    return plan;
  }

  /** @param {(text: string) => Promise<void>} action */
  async #attempt(action) {
    const { text, state: { revision } } = this;
    this.#failure = await action(text).then(() => undefined, (error) => ({ text, revision, error }));
    this.page.update();
    return !this.#failure;
  }

  /** @returns {Promise<Outcome>} */
  async #plan() {
    const { text, state: { revision, source } } = this;
    if (!this.isText && !this.get("metadata.name")) return undefined;
    const params = { dryRun: true, revision, keepSource: source && true };
    const failure = this.#failure;
    const outcome = await request("POST", "/apply", { body: text, params, signal: this.page.signal })
      .then(({ clusters: [plan] }) => ({ plan }), (error) => ({ error }));
    if (failure === this.#failure) this.#failure = undefined; // the plan is newer
    return { text, revision, ...outcome };
  }
}
