package server

import (
	"cmp"

	"github.com/pgctl/pgctl/model"
)

// previousNamespace is the annotation with which a manifest moves a cluster to another namespace. It names the
// namespace to leave, so a copy of that manifest cannot move the cluster again.
const previousNamespace = "pgctl/previous-namespace"

// checkNamespace refuses a manifest for a cluster of another namespace. In Kubernetes they would be two clusters,
// such as staging and production, whereas names are unique in an installation.
func checkNamespace(current, desired *model.Cluster) error {
	const implied = "default" // as in Kubernetes
	from, to := cmp.Or(current.Namespace, implied), cmp.Or(desired.Namespace, implied)
	if from == to || desired.Annotations[previousNamespace] == from {
		return nil
	}
	return model.Errorf(model.CodeRefused, "the name %s is taken by a cluster in namespace %s, not %s",
		current.Name, from, to).At("metadata.namespace").
		WithHint("choose another name, or move that cluster by adding the annotation `%s: %s`", previousNamespace, from)
}
