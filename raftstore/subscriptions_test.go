package raftstore

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestLossyFailoverLeavesGapInSubscriptions(t *testing.T) {
	for _, c := range []struct {
		mode   model.Mode
		reason string
		gap    bool
	}{
		{model.Quorum, "b has the most WAL", false},
		{model.Quorum, model.ReasonDataLossAccepted + ": b has the most WAL", true},
		{model.Lease, "b has the most WAL", true},
		{model.Lease, "b" + model.ReasonCleanShutdown, false},
	} {
		m := newTestFSM(t)
		put := declare(16, "1MB")
		put.Cluster.Spec.Subscriptions = map[string]model.Subscription{"feed": {}}
		m.must(put, SetLeadership{Next: model.Leadership{Cluster: "shop", Mode: c.mode, Epoch: 1, Phase: model.Recruiting}})
		l, _ := m.state().Leadership("shop")
		next := l
		next.Phase = model.Promoting
		next.Primary = "bbbbbbbb"
		next.History = []model.TimelineRecord{
			{Timeline: 2, Parent: 1, Epoch: 1, Primary: next.Primary, State: model.TimelineAllocated, Reason: c.reason},
		}
		m.must(SetLeadership{Expect: ExpectLeadership(l), Next: next}, put)
		if gaps := m.cluster("shop").Status.Data.SubscriptionGaps; (gaps["feed"] != "") != c.gap {
			t.Errorf("%s, %s: the gaps are %v", c.mode, c.reason, gaps)
		}
		if m.must(declare(16, "1MB"), put); m.cluster("shop").Status.Data.SubscriptionGaps != nil {
			t.Errorf("%s, %s: a subscription that is declared again has the gap", c.mode, c.reason)
		}
	}
}
