package raftstore

import (
	"cmp"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// keepSubscriptionGaps gives next the gaps in old of the subscriptions that it still declares, and gives the others
// reason, if there is one. A publisher skips what was confirmed without an error, so only the store can know.
func keepSubscriptionGaps(old, next *model.Cluster, reason string) {
	next.Status.Data.SubscriptionGaps = nil
	for name := range next.Spec.Subscriptions {
		if gap := cmp.Or(old.Status.Data.SubscriptionGaps[name], reason); gap != "" {
			if next.Status.Data.SubscriptionGaps == nil {
				next.Status.Data.SubscriptionGaps = map[string]string{}
			}
			next.Status.Data.SubscriptionGaps[name] = gap
		}
	}
}

// recordLossyFailover marks the subscriptions of c if next elects a primary that may lack acknowledged commits.
func (t *tx) recordLossyFailover(c *model.Cluster, old, next *model.Leadership) {
	if len(c.Spec.Subscriptions) == 0 || len(next.History) == 0 {
		return
	}
	r := next.History[len(next.History)-1]
	_, known := old.Record(r.Timeline)
	if known || r.Parent == 0 || strings.HasSuffix(r.Reason, model.ReasonCleanShutdown) {
		return
	}

	if old.Mode == model.Lease || strings.HasPrefix(r.Reason, model.ReasonDataLossAccepted) {
		marked := *c
		keepSubscriptionGaps(c, &marked, "a failover may have discarded commits")
		t.putCluster(&marked)
	}
}
