package teams

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// checkInterval is the time between looks for changes made with SQL, and between retries.
	checkInterval = 5 * time.Second
	// idleInterval replaces it while there is nothing to maintain. A restored dump can still bring in another team's
	// members, who must be locked.
	idleInterval = time.Minute
	// maxListed limits the changes or problems in one event.
	maxListed = 20
)

// A plan is what a reconciler wants a cluster to have.
type plan struct {
	apply   func(context.Context, *pgx.Conn) (changes []string, err error)
	skipped error // what could not be planned
	empty   bool  // there is nothing to maintain, once apply has succeeded
}

// Reconcilers returns the reconcilers of team members and of infrastructure roles. They are separate, so that a secret
// that cannot be read does not delay the removal of a member.
func (d Deps) Reconcilers() []instance.BackgroundReconciler {
	return []instance.BackgroundReconciler{
		d.reconciler("team-members", planPeople), d.reconciler("infrastructure-roles", d.planInfrastructure),
	}
}

func planPeople(_ context.Context, state *raftstore.State, cluster *model.Cluster) plan {
	people, skipped := desiredPeople(state, cluster)
	grants := desiredGrants(state, cluster)
	return plan{
		skipped: skipped, empty: len(people.Members)+len(grants.MemberOf) == 0,
		apply: func(ctx context.Context, conn *pgx.Conn) ([]string, error) {
			changes, err := roles.ApplyPeople(ctx, conn, people)
			more, grantErr := roles.Apply(ctx, conn, grants)
			return append(changes, more...), errors.Join(err, grantErr)
		},
	}
}

func (d Deps) planInfrastructure(ctx context.Context, state *raftstore.State, cluster *model.Cluster) plan {
	spec, skipped := d.desiredInfrastructure(ctx, state, cluster)
	return plan{
		skipped: skipped, empty: len(spec.Users) == 0,
		apply: func(ctx context.Context, conn *pgx.Conn) ([]string, error) { return roles.Apply(ctx, conn, spec) },
	}
}

type planFunc func(context.Context, *raftstore.State, *model.Cluster) plan

func (d Deps) reconciler(name string, makePlan planFunc) instance.BackgroundReconciler {
	return instance.BackgroundReconciler{
		Name: name, Interval: time.Second, Timeout: time.Minute,
		New: func(self model.Instance, pg *control.Handle) instance.Reconciler {
			return &reconciler{Deps: d, name: name, makePlan: makePlan, self: self, pg: pg}
		},
	}
}

// inputs identifies everything that a plan depends on.
type inputs struct {
	teams, settings, secrets, cluster uint64
	epoch                             model.Epoch
}

// reconciler applies plans to an open primary.
type reconciler struct {
	Deps
	name     string
	makePlan planFunc
	self     model.Instance
	pg       *control.Handle

	inputs  inputs        // of the last run
	due     time.Time     // of the next run with the same inputs
	matched roles.Version // of the catalogs when they last matched the plan
	settled bool          // they matched, and the instance has been idle since
	problem string        // as last reported
}

// Reconcile reports problems as events and returns nil. An error would slow it down, and one member with an unusable
// name must not delay the removal of another.
func (r *reconciler) Reconcile(ctx context.Context, task node.Task) error {
	l := &task.View.Leadership
	status := &task.View.Postgres
	state := r.Store.State()
	cluster, exists := state.Cluster(r.self.Cluster)
	if !exists || cluster.Deleted != nil || // a connection would race with the shutdown
		!status.Primary || !status.Open || l.Primary != r.self.Incarnation || l.Phase != model.Steady {
		return nil
	}

	current := inputs{
		teams:    state.Changed(raftstore.TeamsTopic),
		settings: state.Changed(raftstore.SettingsTopic),
		secrets:  state.Changed(raftstore.SecretsTopic),
		cluster:  cluster.Revision,
		epoch:    l.Epoch,
	}
	r.settled = r.settled && task.Unchanged && (task.Idle || time.Since(r.due) < time.Minute)
	if current != r.inputs {
		r.matched = roles.Version{}
	} else if time.Now().Before(r.due) || r.settled {
		return nil
	}

	p := r.makePlan(ctx, state, &cluster)
	changes, err := r.pg.Alter(ctx, "postgres", func(conn *pgx.Conn) ([]string, error) {
		version, err := roles.ReadVersion(ctx, conn)
		if err != nil || version == r.matched {
			return nil, err
		}
		changes, err := p.apply(ctx, conn)
		r.matched = roles.Version{}
		if err == nil && p.skipped == nil && len(changes) == 0 {
			r.matched = version
		}
		return changes, err
	})
	err = errors.Join(p.skipped, err)

	r.inputs = current
	r.due = time.Now().Add(checkInterval)
	r.settled = task.Unchanged && err == nil && r.matched != roles.Version{}
	if p.empty && err == nil {
		r.due = time.Now().Add(idleInterval)
	}

	if len(changes) > 0 {
		r.event(model.SeverityInfo, model.EventRolesChanged, changes)
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		r.report(err)
	}
	return nil
}

// report records an event if the outcome differs from the last one.
func (r *reconciler) report(err error) {
	switch {
	case err != nil && err.Error() != r.problem:
		r.problem = err.Error()
		r.event(model.SeverityWarning, model.EventRolesProblem, strings.Split(r.problem, "\n"))
	case err == nil && r.problem != "":
		r.problem = ""
		r.event(model.SeverityInfo, model.EventRolesRecovered, []string{"all roles are as configured"})
	}
}

func (r *reconciler) event(severity model.Severity, kind model.EventKind, items []string) {
	if more := len(items) - maxListed; more > 0 {
		items = append(items[:maxListed], fmt.Sprintf("and %d more", more))
	}
	r.RecordEvent(model.Event{
		Severity: severity, Cluster: r.self.Cluster, Instance: r.self.Name, Host: r.self.Host,
		Kind: kind, Message: r.name + ": " + strings.Join(items, "; "),
	})
}
