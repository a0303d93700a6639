package subscriptions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var (
	codePublicationInactive = problems.Declare("publication-inactive",
		"A declared publication is not active.")
	codeSubscriptionInactive = problems.Declare("subscription-inactive",
		"A declared subscription is not active.")
	codeSubscriptionUncompared = problems.Declare("subscription-uncompared",
		"Some rows of a declared subscription cannot be compared with the publisher's.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "subscriptions",
		Problems: problems,
		Checks:   health.Checks{health.StageConsumers: checkPubSub},
		Describe: describeStatus,
	}
}

func describeStatus(h *health.Check, status *api.ClusterStatus) {
	status.PubSub = describePubSub(h)
}

// describePubSub returns the primary's reports, and one for each declared object that they lack.
func describePubSub(h *health.Check) (all []model.PubSubReport) {
	spec := &h.Cluster.Spec
	if h.Leadership == nil || spec.Standby.Enabled() || spec.Instances == 0 || h.Cluster.Deleted != nil {
		return nil
	}

	if !h.Unreachable(h.Leadership.Primary) {
		all = slices.Clone(h.LiveOf(h.Leadership.Primary).PubSub)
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

func checkPubSub(h *health.Check) {
	for _, r := range describePubSub(h) {
		if r.State == model.PubSubActive {
			checkCompared(h, r)
			continue
		}

		code := codeSubscriptionInactive
		if r.Kind == model.KindPublication {
			code = codePublicationInactive
		}
		h.Add(api.Problem{
			Code:    code,
			Concern: api.ConcernOther,
			Level:   api.LevelDegraded,
			Message: fmt.Sprintf("%s %s is %s", r.Kind, r.Name, r.State),
			Reason:  r.Reason,
			Hint:    "see pgctl logs " + h.Cluster.Name + " and pgctl explain guides/cdc",
		})
	}
}

func checkCompared(h *health.Check, r model.PubSubReport) {
	if r.Reason == "" {
		return
	}
	h.Add(api.Problem{
		Code:    codeSubscriptionUncompared,
		Concern: api.ConcernOther,
		Level:   api.LevelWarning,
		Message: fmt.Sprintf("subscription %s is not fully compared with its publisher", r.Name),
		Reason:  r.Reason,
		Hint:    "see pgctl explain guides/cdc",
	})
}
