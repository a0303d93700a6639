package health

import (
	"slices"

	"github.com/pgctl/pgctl/api"
)

// workerNotes is silent until the instances have been restarted for the spec, because the workers run until then.
func (h *checker) workerNotes() []string {
	note := api.DescribeStoppedWorkers(h.Cluster.Spec)
	for _, live := range h.live {
		if live.LimitsRaised || slices.Contains(live.PendingRestart, "max_worker_processes") {
			return nil
		}
	}
	if note == "" {
		return nil
	}
	return []string{note}
}
