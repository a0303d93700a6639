// Calls to the REST API, and the token that they carry: one that the user entered, or the key from `pgctl ui`.

const TOKEN = "pgctl.token";
const REFRESH = "pgctl.refresh";

/** An error response of the API; see docs/reference/rest-conventions.md. problems lists its parts, each as {field, message, hint}. */
export class APIError extends Error {
  /** @param {API.Error} response */
  constructor({ code, message, field, hint, details }) {
    const isAboutRevision = field === "revision"; // which the console sends by itself
    const isOutdated = isAboutRevision && code === "conflict";
    if (isAboutRevision) field = undefined;
    if (isOutdated) hint = "look at the other change, and then make yours again";

    super(field ? `${field}: ${message}` : message);
    /** Somebody else has changed the object since it was read. */
    this.isOutdated = isOutdated;
    this.code = code;
    this.field = field;
    this.hint = hint;
    /** @type {Partial<API.Error>[]} */
    this.problems = details ?? [{ field, message, hint }];
  }
}

/** @returns {SessionMemory} */
const emptyMemory = () => ({ drafts: new Map() });

export const session = {
  /**
   * The response to GET /v1/login/caller, once it is known.
   * @type {API.Caller}
   */
  caller: undefined,
  /** What the last successful response has said about the lack of a Raft quorum, or null. */
  noQuorum: null,
  /** All that outlasts a page. No module keeps answers of the API itself, since the next user would get them. */
  memory: emptyMemory(),
  token: () => sessionStorage.getItem(TOKEN) ?? localStorage.getItem(TOKEN),
  /** Keeps token for this tab or, with remember, for all tabs until signOut. */
  signIn(token, remember) {
    this.forget();
    sessionStorage.removeItem(REFRESH);
    (remember ? sessionStorage : localStorage).removeItem(TOKEN);
    (remember ? localStorage : sessionStorage).setItem(TOKEN, token);
  },
  /**
   * Keeps the result of a login at the identity provider, for this tab.
   * @param {API.Grant} grant
   */
  useGrant({ token, refreshToken }) {
    const { caller, memory } = this;
    this.signIn(token, false);
    Object.assign(this, { caller, memory }); // a renewed token is the same person's
    if (refreshToken) sessionStorage.setItem(REFRESH, refreshToken);
  },
  /** Drops what was learned with the token. */
  forget() {
    this.caller = undefined;
    this.noQuorum = null;
    this.memory = emptyMemory();
  },
  signOut() {
    this.forget();
    sessionStorage.removeItem(REFRESH);
    sessionStorage.removeItem(TOKEN);
    localStorage.removeItem(TOKEN);
  },
  /** Called with the error when the API no longer accepts the session's token. */
  onRejected(_error) {},
  /** Called when another tab has replaced or removed the token that this one has shared with it. */
  onReplaced() {},
};

addEventListener("storage", ({ key }) => {
  if ((key !== TOKEN && key !== null) || sessionStorage.getItem(TOKEN)) return;
  session.forget();
  session.onReplaced();
});

const ROLES = ["viewer", "operator", "admin"];

/** Reports whether the caller has a role. This only decides what is offered; the daemon checks every request. */
export const may = (role) => ROLES.indexOf(session.caller?.role) >= ROLES.indexOf(role);

/** Says why the caller cannot make a change that needs a role and a quorum, or returns undefined. */
export function whyNot(role) {
  if (!may(role)) return `This needs the ${role} role`;
  return session.noQuorum ? `No change is possible: ${session.noQuorum}` : undefined;
}

/** Returns "?a=1&b=2" without the values that are empty, or "". */
export function queryString(values = {}) {
  const text = new URLSearchParams(Object.entries(values).filter(([, v]) => v != null && v !== "")).toString();
  return text && "?" + text;
}

/** Escapes the values in a template: path`#/clusters/${name}`. */
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

/**
 * Puts params into the placeholders of a route, and those that remain into its query string.
 * @param {string} route
 */
function urlOf(route, params) {
  const query = { ...params };
  const filled = route.replace(/\{(\w+)\}/g, (_, name) => {
    delete query[name];
    return encodeURIComponent(params[name]);
  });
  return "../v1" + filled + queryString(query);
}

let renewal;

/** Replaces a rejected token and reports whether there is a new one. A refresh token must be used only once. */
async function renew(rejected) {
  const refreshToken = sessionStorage.getItem(REFRESH);
  if (!refreshToken) return false;
  if (session.token() !== rejected) return true;
  renewal ??= request("POST", "/login/token", { body: { refreshToken }, token: "none" })
    .then((grant) => sessionStorage.getItem(REFRESH) === refreshToken && session.useGrant(grant))
    .catch((/** @type {APIError} */ error) => error.code === "unavailable" && Promise.reject(error))
    .finally(() => (renewal = undefined));
  await renewal;
  return session.token() !== rejected;
}

/**
 * Sends a request and returns the decoded response, or its blob. It throws an APIError. route is a path as written in
 * openapi.yaml, such as "/clusters/{name}". params has the values of its placeholders and of its query.
 * @template {Method} M
 * @template {Route<M>} R
 * @template {ParamsOf<M, R>} P
 * @template {BodyOf<M, R>} B
 * @param {M} method
 * @param {R} route
 * @param {{params?: Exact<P, ParamsOf<M, R>>, body?: Exact<B, BodyOf<M, R>>, signal?: AbortSignal, token?: string,
 *   renewed?: boolean, blob?: boolean, timeoutMs?: number}} options
 * @returns {Promise<ResultOf<M, R>>}
 */
export async function request(method, route, options = {}) {
  const { params, body, signal, token, renewed, blob, timeoutMs = 30_000 } = options;
  const bearer = token ?? session.token();

  /** @type {Response} */
  let response;
  let result;
  try {
    response = await fetch(urlOf(route, params), {
      method,
      headers: { Authorization: `Bearer ${bearer}` },
      body: typeof body === "string" ? body : JSON.stringify(body),
      cache: "no-store",
      signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), signal].filter(Boolean)),
    });
    result = await (blob && response.ok ? response.blob() : response.json());
  } catch {
    throw new APIError({
      code: "unavailable",
      message: `no response from ${location.host}`,
      hint: "check that pgctl is still running there",
    });
  }
  if (response.ok) {
    session.noQuorum = response.headers.get("Pgctl-No-Quorum");
    return result;
  }

  const error = new APIError(result);
  if (response.status === 401 && !token) {
    if (!renewed && (await renew(bearer))) return request(method, route, { ...options, renewed: true });
    session.onRejected(error);
  }
  throw error;
}
