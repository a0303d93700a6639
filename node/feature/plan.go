package feature

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// A Plan is the comparison of a cluster's spec with the stored one, while planners work on it.
type Plan struct {
	State   *fsm.State // the same for all planners and all documents of a manifest; not filtered by team
	Caller  model.Caller
	Current *model.Cluster // nil for a new cluster
	Wanted  *model.Cluster
	// Baseline has the parameters from which tuning starts. It is Current unless a planner prepares another.
	Baseline *model.Cluster
	Earlier  []model.Cluster // that the same request stores first

	Context    context.Context  // of the request
	Secrets    secrets.ReadFunc // of State
	Confirmed  bool             // the request names the cluster in api.ConfirmParam
	Manual     bool             // the request is a person's, and not a round of git or Kubernetes
	WALAtRisk  string           // see api.WALAtRisk
	LiveStatus func(cluster string) []api.LiveStatus
	// Validate fails like manifest.Normalize, with the checks of parameters that a parsed manifest has passed.
	Validate func(*model.Cluster) error

	Changes   []manifest.Change
	Warnings  []string
	Lockouts  []string           // see api.ClusterPlan
	Recreates []model.LostObject // see api.ClusterPlan
}

type unattendedKey struct{}

// Unattended returns a context for requests within the daemon whose plans are not Manual. No client can set that.
func Unattended(ctx context.Context) context.Context {
	return context.WithValue(ctx, unattendedKey{}, true)
}

// IsUnattended reports whether ctx stems from Unattended.
func IsUnattended(ctx context.Context) bool { return ctx.Value(unattendedKey{}) != nil }

type unstoredKey struct{}

// WithUnstored returns a context for a dry run that takes classes to exist.
func WithUnstored(ctx context.Context, classes []model.Class) context.Context {
	return context.WithValue(ctx, unstoredKey{}, classes)
}

// Class looks up a class in State, or else among those of WithUnstored.
func (p *Plan) Class(name string) (model.Class, bool) {
	stored, exists := p.State.Class(name)
	unstored, _ := p.Context.Value(unstoredKey{}).([]model.Class)
	if at := slices.IndexFunc(unstored, func(c model.Class) bool { return c.Name == name }); at >= 0 && !exists {
		return unstored[at], true
	}
	return stored, exists
}

// NewPasswords returns the roles of Wanted for which the store has no password yet. One that exists loses its own.
func (p *Plan) NewPasswords() []string {
	if p.Wanted.Spec.Standby.Enabled() { // it has those of its source
		return nil
	}
	return slices.DeleteFunc(p.Wanted.Spec.RolesWithPasswords(), func(role string) bool {
		_, isStored := p.State.Secret(p.Wanted.Name, role)
		return isStored
	})
}

// A Step works on a plan, and returns what the user must know. Its error fails the plan.
type Step func(*Plan) (warnings []string, err error)

// A Planner is a feature's part in planning. Its fields are phases: each ends for all features before the next begins.
type Planner struct {
	// Complete adds to Wanted what counts towards the limits of its team and the room on the hosts.
	Complete []Step
	// Prepare validates and completes Wanted before it is compared. The changes that it adds follow the differences.
	Prepare []Step
	// Verify judges the prepared Wanted without changing it. It alone may use the network.
	Verify []Step
	// Review corrects the changes. One with manifest.EffectRefused fails the plan.
	Review []ReviewFunc
	// BeforeStore is called just before a cluster is stored, and may take a few seconds.
	BeforeStore []StoreFunc
	// AfterStore is called once a cluster is stored.
	AfterStore []FollowUpFunc
}

// A ReviewFunc corrects Plan.Changes, and returns what the user must know.
type ReviewFunc func(*Plan) (warnings []string)

// A StoreFunc gets ready for wanted to be stored. It cannot prevent that.
type StoreFunc func(ctx context.Context, store fsm.Store, wanted *model.Cluster)

// A FollowUpFunc carries out a part of a plan that the store does not hold. Its error fails the request.
type FollowUpFunc func(ctx context.Context, plan api.ClusterPlan) error

func (p Planner) then(next Planner) Planner {
	return Planner{
		Complete:    slices.Concat(p.Complete, next.Complete),
		Prepare:     slices.Concat(p.Prepare, next.Prepare),
		Verify:      slices.Concat(p.Verify, next.Verify),
		Review:      slices.Concat(p.Review, next.Review),
		BeforeStore: slices.Concat(p.BeforeStore, next.BeforeStore),
		AfterStore:  slices.Concat(p.AfterStore, next.AfterStore),
	}
}

// Run takes the steps in order and collects their warnings. It stops at the first error, and returns it.
func (p *Plan) Run(steps []Step) error {
	for _, step := range steps {
		warnings, err := step(p)
		if err != nil {
			return err
		}
		p.Warnings = append(p.Warnings, warnings...)
	}
	return nil
}
