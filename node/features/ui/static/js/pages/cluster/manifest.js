import { plainTable } from "../../components/table.js";
import { card, codeBlock, muted } from "../../components/widgets.js";
import { may, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { describeSource } from "../editor/source.js";

/** @param {API.FormerOwner} owner */
export const ownerKind = ({ scope }) => (scope ? "Patroni" : "plain PostgreSQL");

/** @type {Column<API.Member>[]} */
const MEMBERS = [
  { label: "Host", cell: (m) => m.host },
  { label: "Member", cell: (m) => m.name },
  { label: "Former systemd unit", cell: (m) => m.unit },
  { label: "Data directory", cell: (m) => m.dataDir },
  { label: "Became", cell: (m) => m.instance },
];

/** @param {API.FormerOwner} owner */
const originCard = (owner) => owner &&
  card(`Adopted from ${ownerKind(owner)}`, owner.scope && muted(`Its name there was ${owner.scope}`),
    plainTable(MEMBERS, owner.members));

/** @type {Tab} */
export function manifestTab(page, cluster) {
  function manifestCard() {
    const { name, source, deleted } = cluster.value.cluster;
    return card("Manifest", [
      source && muted(`Managed by ${describeSource(source)}`),
      !deleted &&
        h("a", { href: path`#/clusters/${name}/edit` }, may("operator") && !source ? "Edit" : "Draft a change"),
    ], h("div.body", codeBlock(cluster.value.manifest)));
  }
  return { view: () => [originCard(cluster.value.cluster.status.formerOwner), manifestCard()] };
}
