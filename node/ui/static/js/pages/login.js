import { logo } from "../components/shell.js";
import { errorNotice } from "../components/widgets.js";
import { request, session } from "../lib/api.js";
import { h } from "../lib/dom.js";

/** Asks for a token. error is why the previous one was rejected, if it was. */
export function loginPage(page, error, onSignedIn) {
  async function submit(event) {
    event.preventDefault();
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
        h("p.muted", "An admin creates tokens with ", h("code", "pgctl token create"), ". If the command line is set ",
          "up on this machine, ", h("code", "pgctl ui"), " signs you in without one.")));
  return { title: "Sign in", standalone: true, view };
}
