package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// describePubSub returns the primary's reports, and one for each declared object that they lack.
func (h *checker) describePubSub() (all []model.PubSubReport) {
	spec := &h.Cluster.Spec
	if h.Leadership == nil || spec.Standby.Enabled() || spec.Instances == 0 || h.Cluster.Deleted != nil {
		return nil
	}

	if !h.unreachable(h.Leadership.Primary) {
		all = slices.Clone(h.live[h.Leadership.Primary].PubSub)
	}

	expect := func(kind model.PubSubKind, names []string) {
		for _, name := range names {
			if !slices.ContainsFunc(all, func(r model.PubSubReport) bool { return r.Kind == kind && r.Name == name }) {
				all = append(all, model.PubSubReport{
					Kind: kind, Name: name, State: model.PubSubUnknown, Reason: "the primary has not reported on it",
				})
			}
		}
	}
	expect(model.KindPublication, slices.Sorted(maps.Keys(spec.Publications)))
	expect(model.KindSubscription, spec.SubscriptionNames())
	return all
}

func (h *checker) checkPubSub() {
	defer h.refer(runbookSlots, len(h.problems))
	for _, r := range h.describePubSub() {
		if r.State != model.PubSubActive {
			h.add(api.Problem{
				Level:   api.LevelDegraded,
				Message: fmt.Sprintf("%s %s is %s", r.Kind, r.Name, r.State),
				Reason:  r.Reason,
				Hint:    "see pgctl logs " + h.Cluster.Name + " and docs/cdc.md",
			})
		}
	}
}
