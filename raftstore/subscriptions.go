package raftstore

import (
	"cmp"

	"github.com/pgctl/pgctl/model"
)

// subscriptionGaps returns the gaps of the subscriptions that c declares. Those without one get reason, unless that is
// empty. A publisher skips what was confirmed without an error, so only the store can know.
func subscriptionGaps(c *model.Cluster, reason string) map[string]string {
	gaps := map[string]string{}
	for name := range c.Spec.Subscriptions {
		if gap := cmp.Or(c.Status.Data.SubscriptionGaps[name], reason); gap != "" {
			gaps[name] = gap
		}
	}
	if len(gaps) == 0 {
		return nil
	}
	return gaps
}

// recordLossyFailover marks the subscriptions of c if next elects a primary that may lack acknowledged commits.
func (t *tx) recordLossyFailover(c *model.Cluster, old, next *model.Leadership) {
	if len(c.Spec.Subscriptions) == 0 || len(next.History) == 0 {
		return
	}
	r := next.History[len(next.History)-1]
	_, known := old.Record(r.Timeline)
	if known || r.Parent == 0 || r.CleanShutdown {
		return
	}

	if old.Mode == model.Lease || r.DataLossAccepted {
		marked := *c
		marked.Status.Data.SubscriptionGaps = subscriptionGaps(c, "a failover may have discarded commits")
		t.putCluster(&marked)
	}
}
