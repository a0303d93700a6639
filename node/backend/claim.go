package backend

import (
	"cmp"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// withClaim adds the parameters of readClaim to those of a route.
func withClaim(params ...string) []string {
	return append(params, "source: git:NAME or kubernetes:CLUSTER/NAMESPACE/NAME; absent for a manual request",
		"takeOver=true: take over a cluster of another source",
		"keepSource=true: change a cluster of any source and leave it with that source")
}

// readClaim parses the query parameters source, takeOver and keepSource, and notes them in the audit entry.
func readClaim(r *http.Request) (claim api.Claim, err error) {
	query := r.URL.Query()
	claim.Source = model.ManifestSource(query.Get("source"))
	if err := claim.Source.Check(); err != nil {
		return claim, err
	}
	if _, isGit := claim.Source.Git(); isGit && !server.IsInternal(r.Context()) {
		return claim, model.Invalid("source", "only pgctl manifest git may act as a git source")
	}

	claim.TakeOver, err = server.ParseBool(query.Get("takeOver"), "takeOver")
	if err != nil {
		return claim, err
	}
	claim.KeepSource, err = server.ParseBool(query.Get("keepSource"), "keepSource")
	if err != nil {
		return claim, err
	}
	if claim.TakeOver && claim.KeepSource {
		return claim, model.Invalid("keepSource", "a request cannot both take a cluster over and keep its source")
	}

	if claim != (api.Claim{}) {
		server.SetAuditDetail(r.Context(), struct {
			Source     model.ManifestSource `json:"source,omitempty"`
			TakeOver   bool                 `json:"takeOver,omitempty"`
			KeepSource bool                 `json:"keepSource,omitempty"`
		}(claim))
	}
	return claim, nil
}

// claimOn returns claim with the source that c has once the request is done.
func claimOn(c *model.Cluster, claim api.Claim) api.Claim {
	if claim.KeepSource {
		claim.Source = c.Source
	}
	return claim
}

// claimedCluster returns the cluster named in the path and the request's claim on it.
func claimedCluster(r *http.Request) (*model.Cluster, api.Claim, error) {
	claim, err := readClaim(r)
	if err != nil {
		return nil, claim, err
	}
	_, c, err := server.LatestCluster(r)
	if err != nil {
		return nil, claim, err
	}
	return c, claimOn(c, claim), nil
}

// previousNamespace is the annotation with which a manifest moves a cluster to another namespace. It names the
// namespace to leave, so a copy of that manifest cannot move the cluster again.
const previousNamespace = "pgctl/previous-namespace"

// checkNamespace refuses a manifest for a cluster of another namespace. In Kubernetes they would be two clusters,
// such as staging and production, whereas names are unique in an installation.
func checkNamespace(current, desired *model.Cluster) error {
	const implied = "default" // as in Kubernetes
	from := cmp.Or(current.Namespace, implied)
	to := cmp.Or(desired.Namespace, implied)
	if from == to || desired.Annotations[previousNamespace] == from {
		return nil
	}
	return model.Errorf(model.CodeRefused, "the name %s is taken by a cluster in namespace %s, not %s",
		current.Name, from, to).At("metadata.namespace").
		WithHint("choose another name, or move that cluster by adding the annotation `%s: %s`", previousNamespace, from)
}
