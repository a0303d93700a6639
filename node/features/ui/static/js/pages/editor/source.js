// Clusters whose manifests are kept in git or Kubernetes. The console does not change those; see model.ManifestSource.

import { notice } from "../../components/widgets.js";
import { getIn, setIn } from "../../lib/document.js";
import { get, poll } from "../../lib/poll.js";

/** Splits "git:NAME" or "kubernetes:CLUSTER/NAMESPACE/NAME". */
function parse(source) {
  const [kind, place] = source.split(":");
  const [name, namespace, resource] = place.split("/");
  return { isGit: kind === "git", name, namespace, resource };
}

export const sourceKind = (source) => (parse(source).isGit ? "git" : "Kubernetes");

export function describeSource(source) {
  const { isGit, name, namespace, resource } = parse(source);
  return isGit ? `the git source ${name}` : `the resource ${namespace}/${resource} in Kubernetes cluster ${name}`;
}

/**
 * Returns a view that tells where to make the change.
 * @param {Page} page
 */
export function sourceNotice(page, source) {
  const { isGit, name } = parse(source);
  const sync = isGit ? poll(page, 10_000, () => get(page, "/git-sources/{name}", { name })) : undefined;
  return () => {
    const file = sync?.value?.status?.files?.find((f) => f.clusters?.includes(page.params.name));
    return notice("info", `This cluster is managed by ${describeSource(source)}`,
      `Copy the changed YAML and apply it there${file ? `, in ${file.path}` : ""}.`,
      "It lacks the original's comments and the fields that pgctl ignores.");
  };
}

/** Returns a manifest in the form that its source needs. For Kubernetes, that is the one of kube.Export. */
export function forSource(document, source) {
  if (!source || parse(source).isGit) return document;
  const { resource } = parse(source);
  const name = getIn(document, "metadata.name");
  const rename = (instance) => resource + instance.slice(name.length);
  /** @param {[string, Manifest]} entry */
  const renameTags = ([instance, tags]) =>
    [rename(instance), { ...tags, replicateFrom: tags.replicateFrom && rename(tags.replicateFrom) }];
  /** @type {Manifest} */
  const { instances, ...section } = getIn(document, "spec.pgctl") ?? {};
  const { "pgctl/resource-digest": _, ...annotations } = getIn(document, "metadata.annotations") ?? {};
  return Object.entries({
    "metadata.name": resource,
    "metadata.annotations": {
      ...annotations, "acid.zalan.do/controller": "pgctl", "pgctl/cluster": name,
      "pgctl/spec": JSON.stringify({
        ...section, instances: instances && Object.fromEntries(Object.entries(instances).map(renameTags)),
      }),
    },
    "spec.pgctl": undefined,
    "spec.clone": undefined,
  }).reduce((result, [path, value]) => setIn(result, path, value), document);
}
