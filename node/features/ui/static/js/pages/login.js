import { logo } from "../components/shell.js";
import { errorNotice } from "../components/widgets.js";
import { request, session } from "../lib/api.js";
import { h } from "../lib/dom.js";

/** Asks for a token, or offers the identity provider. error is why the previous one was rejected, if it was. */
export function loginPage(page, error, onSignedIn) {
  let oidc = false;
  /** @type {API.DeviceLogin} */
  let device;
  request("GET", "/login", { token: "none" }).then((methods) => {
    oidc = methods.oidc;
    page.update();
  }, () => {}); // signing in with a token reports the same problem

  async function signInAtProvider() {
    try {
      error = undefined;
      device = await request("POST", "/login/device", { token: "none" });
      page.update();
      const body = { deviceCode: device.deviceCode };
      /** @type {API.Grant} */
      let grant;
      let seconds = device.intervalSeconds;
      while (!grant?.token) {
        await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
        if (session.token()) return; // signed in with a token meanwhile
        grant = await request("POST", "/login/token", { body, token: "none" });
        if (grant.slowDown) seconds += 5;
      }
      await request("GET", "/login/caller", { token: grant.token });
      session.useGrant(grant);
      onSignedIn();
    } catch (rejection) {
      error = rejection;
      device = undefined;
      page.update();
    }
  }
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
        oidc && provider(),
        h("p.muted", "An admin creates tokens with ", h("code", "pgctl access token create"),
          ". If the command line is set up on this machine, ", h("code", "pgctl ui"), " signs you in without one.")));
  return { title: "Sign in", standalone: true, view };
}
