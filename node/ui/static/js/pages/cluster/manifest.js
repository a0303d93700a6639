import { card, codeBlock, muted } from "../../components/widgets.js";
import { h } from "../../lib/dom.js";

export function manifestTab(page, cluster) {
  const view = () =>
    card("Manifest", muted("Change it with ", h("code", "pgctl apply")),
      h("div.body", codeBlock(cluster.value.manifest)));
  return { view };
}
