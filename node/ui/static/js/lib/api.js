// Calls to the REST API, and the token that they carry: one that the user entered, or the key from `pgctl ui`.

const TOKEN = "pgctl.token";

/** An error response of the API. code is that of docs/rest.md. */
export class APIError extends Error {
  constructor({ code, message, field, hint }) {
    super(field ? `${field}: ${message}` : message);
    Object.assign(this, { code, hint });
  }
}

export const session = {
  token: () => sessionStorage.getItem(TOKEN) ?? localStorage.getItem(TOKEN),
  /** Keeps token for this tab or, with remember, for all tabs until signOut. */
  signIn(token, remember) {
    this.signOut();
    (remember ? localStorage : sessionStorage).setItem(TOKEN, token);
  },
  signOut() {
    sessionStorage.removeItem(TOKEN);
    localStorage.removeItem(TOKEN);
  },
  /** Called with the error when the API no longer accepts the session's token. */
  onRejected() {},
};

/** Returns "?a=1&b=2" without the values that are empty, or "". */
export function queryString(values = {}) {
  const text = new URLSearchParams(Object.entries(values).filter(([, v]) => v != null && v !== "")).toString();
  return text && "?" + text;
}

/** Escapes the values in a template: path`/clusters/${name}`. */
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

/** Sends a request to a path below /v1 and returns the decoded response. It throws an APIError. */
export async function request(method, path, { query, body, signal, token, timeoutMs = 30_000 } = {}) {
  let response, result;
  try {
    response = await fetch("../v1" + path + queryString(query), {
      method,
      headers: { Authorization: `Bearer ${token ?? session.token()}` },
      body: typeof body === "object" ? JSON.stringify(body) : body,
      cache: "no-store",
      signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), signal].filter(Boolean)),
    });
    result = await response.json();
  } catch {
    throw new APIError({
      code: "unavailable",
      message: `no response from ${location.host}`,
      hint: "check that pgctl is still running there",
    });
  }
  if (response.ok) return result;
  const error = new APIError(result);
  if (response.status === 401 && !token) session.onRejected(error);
  throw error;
}
