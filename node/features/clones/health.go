package clones

import (
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "copies",
		Describe: describeStatus,
	}
}

func describeStatus(h *health.Check, status *api.ClusterStatus) {
	status.Notes = append(status.Notes, cloneNotes(h)...)
}

func cloneNotes(h *health.Check) (notes []string) {
	if at := h.Cluster.ExpiresAt(); !at.IsZero() {
		notes = append(notes, describeExpiry(at))
	}

	var instances []model.Instance
	for _, i := range h.Instances {
		instances = append(instances, *i)
	}
	if h.Cluster.IsThin(instances) {
		notes = append(notes, "this is a thin clone; it will be deleted if the disk that it shares is nearly full")
	}
	return notes
}

// describeExpiry says when a copy is going to be deleted, and how to keep it.
func describeExpiry(at time.Time) string {
	return "this copy will be deleted at " + at.UTC().Format(time.RFC3339) + "; to keep it, remove spec.clone.expires"
}
