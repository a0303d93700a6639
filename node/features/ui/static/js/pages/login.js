import { logo } from "../components/shell.js";
import { errorNotice } from "../components/widgets.js";
import { APIError, request, session } from "../lib/api.js";
import { h } from "../lib/dom.js";

const STARTED = "pgctl.login";

/** The console's own address, without the page. It must be registered at the identity provider. */
const redirectURI = location.origin + location.pathname;

/** Sends the browser to the identity provider, which sends it back with a code. */
async function leaveForProvider() {
  const { url, state, verifier } = await request("POST", "/login/code", { body: { redirectURI }, token: "none" });
  sessionStorage.setItem(STARTED, JSON.stringify({ state, verifier, hash: location.hash }));
  location.assign(url);
}

/**
 * Redeems the code with which the provider has sent the browser back, and puts the former page into the address bar.
 * @param {URLSearchParams} answer
 */
async function redeem(answer) {
  /** @type {{state: string, verifier: string, hash: string}} */
  const started = JSON.parse(sessionStorage.getItem(STARTED));
  sessionStorage.removeItem(STARTED);
  history.replaceState(null, "", redirectURI + (started?.hash ?? ""));

  if (started?.state !== answer.get("state")) {
    throw new APIError({ code: "unauthorized", message: "this login was not started in this tab", hint: "sign in again" });
  }
  if (!answer.get("code")) {
    const reason = answer.get("error_description") ?? answer.get("error");
    throw new APIError({ code: "unauthorized", message: `the identity provider refuses the login: ${reason}` });
  }
  const body = { code: answer.get("code"), verifier: started.verifier, redirectURI };
  return request("POST", "/login/token", { body, token: "none" });
}

/** Asks for a token, or offers the identity provider. error is why the previous one was rejected, if it was. */
export function loginPage(page, error, onSignedIn) {
  /** @type {API.LoginMethods} */
  let methods;
  /** @type {API.DeviceLogin} */
  let device;
  request("GET", "/login", { token: "none" }).then((offered) => {
    methods = offered;
    page.update();
  }, () => {}); // signing in with a token reports the same problem

  /** Returns the grant once the person has confirmed the code, or nothing if they have used a token meanwhile. */
  async function confirmDevice() {
    device = await request("POST", "/login/device", { token: "none" });
    page.update();
    const body = { deviceCode: device.deviceCode };
    /** @type {API.Grant} */
    let grant;
    let seconds = device.intervalSeconds;
    while (!grant?.token) {
      await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
      if (session.token()) return undefined;
      grant = await request("POST", "/login/token", { body, token: "none" });
      if (grant.slowDown) seconds += 5;
    }
    return grant;
  }

  /** @param {Promise<API.Grant | void>} login */
  async function signInWith(login) {
    try {
      error = undefined;
      const grant = await login;
      if (!grant) return;
      await request("GET", "/login/caller", { token: grant.token });
      session.useGrant(grant);
      onSignedIn();
    } catch (rejection) {
      error = rejection;
      device = undefined;
      page.update();
    }
  }

  const answer = new URLSearchParams(location.search);
  if (answer.has("state")) void signInWith(redeem(answer));
  const signInAtProvider = () => signInWith(methods.flow === "code" ? leaveForProvider() : confirmDevice());
  const provider = () =>
    device
      ? h("p.device", h("a", { href: device.url, target: "_blank", rel: "noreferrer" }, "Open the identity provider"),
        " and enter or confirm the code ", h("code", device.userCode), ". This page then continues.")
      : h("button", { type: "button", onclick: signInAtProvider }, "Use single sign-on");

  /** @param {ViewEvent} event */
  async function submit(event) {
    event.preventDefault();
    /** @type {Record<string, HTMLInputElement>} */
    const { token: { value }, remember } = event.target.elements;
    const token = value.trim();
    try {
      await request("GET", "/hosts", { token });
      session.signIn(token, remember.checked);
      onSignedIn();
    } catch (rejection) {
      error = rejection;
      page.update();
    }
  }
  const view = () =>
    h("main.login",
      h("form.card.stack", { onsubmit: submit },
        logo(),
        h("h1", "Sign in"),
        errorNotice(error),
        h("label.field", "API token",
          h("input", {
            name: "token", type: "password", placeholder: "pgctl_…", required: true, pattern: "\\s*[!-~]+\\s*",
            autocomplete: "current-password", rendered: (input, isNew) => isNew && input.focus(),
          })),
        h("label.toggle", h("input", { name: "remember", type: "checkbox" }), "Stay signed in on this browser"),
        h("button.primary", "Sign in"),
        methods?.oidc && provider(),
        h("p.muted", "An admin creates tokens with ", h("code", "pgctl access token create"),
          ". If the command line is set up on this machine, ", h("code", "pgctl ui"), " signs you in without one.")));
  return { title: "Sign in", standalone: true, view };
}
