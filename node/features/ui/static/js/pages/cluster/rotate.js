// The dialog that changes the credentials of a role.

import { muted } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";

/** @type {[step: API.RotationRequest["step"], label: string, note: string][]} */
const STEPS = [
  ["add-login", "Add a login", "The present one keeps working, so that applications can change over"],
  ["retire", "End the earlier login", "Once no client uses it"],
  ["replace", "Replace the password now", "For a leak: all who have the present one are locked out"],
];

/** @param {API.RoleRotation} rotation */
function describe({ refusal, hint, login, ended = [] }) {
  if (refusal) throw Object.assign(new Error(refusal), { hint });
  return [`applications log in as ${login}`, ...ended.map((name) => `the earlier password of ${name} stops working`)];
}

/** @type {(role: string) => Action<{step: API.RotationRequest["step"]}>} */
export const rotate = (role) => (_detail, { step = "add-login" }, set) => {
  /** @param {Post} post */
  const send = async (post) => (await post("/clusters/{name}/rotations", { step, role })).roles.flatMap(describe);
  return {
    title: `Rotate the password of ${role}`, label: "Rotate", danger: step === "replace", trial: send,
    body: h("div.options", { role: "radiogroup", "aria-label": "Step" }, STEPS.map(([value, label, note]) =>
      h("label.option",
        h("input", { type: "radio", name: "step", checked: value === step, onchange: () => set("step")(value) }),
        h("strong", label), muted(note)))),
    run: async (post) => (await send(post)).join("; "),
  };
};
