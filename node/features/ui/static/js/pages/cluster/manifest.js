import { card, codeBlock, muted } from "../../components/widgets.js";
import { may, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { describeSource } from "../editor/source.js";

export function manifestTab(page, cluster) {
  function view() {
    const { name, source, deleted } = cluster.value.cluster;
    return card("Manifest", [
      source && muted(`Managed by ${describeSource(source)}`),
      !deleted &&
        h("a", { href: path`#/clusters/${name}/edit` }, may("operator") && !source ? "Edit" : "Draft a change"),
    ], h("div.body", codeBlock(cluster.value.manifest)));
  }
  return { view };
}
