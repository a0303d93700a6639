package secrets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	day           = 24 * time.Hour
	checkInterval = 10 * time.Minute
	minCheckPause = 5 * time.Second // between two checks, however often clusters change
)

var (
	rotateAll = settings.Key[bool]{
		Name: "enable_password_rotation",
		Doc: "Rotate all declared roles with new logins, except postgres, database owners and " +
			"usersIgnoringSecretRotation",
	}
	intervalDays = settings.Key[int]{
		Name: "password_rotation_interval", Default: 90, Check: checkDays,
		Doc: "Days between rotations of a password",
	}
	retentionDays = settings.Key[int]{
		Name: "password_rotation_user_retention", Default: 180, Check: checkDays,
		Doc: "Age in days at which a rotated login expires; at least twice the interval",
	}
)

func checkDays(days int) error {
	if days < 1 || days > 10_000 {
		return errors.New("must be 1 to 10000 days")
	}
	return nil
}

type mode int

const (
	never mode = iota
	inPlace
	newLogin
)

// policy holds the rotation settings.
type policy struct {
	all      bool
	interval time.Duration
	overlap  time.Duration // how long credentials remain valid after a new login has succeeded them
}

func policyOf(lookup settings.Lookup) policy {
	interval := time.Duration(intervalDays.Get(lookup)) * day
	retention := max(time.Duration(retentionDays.Get(lookup))*day, 2*interval) // as in the operator
	return policy{all: rotateAll.Get(lookup), interval: interval, overlap: retention - interval}
}

// modeOf returns how a role is rotated. roles and owners are those that spec declares.
func (p policy) modeOf(spec *model.ClusterSpec, roles map[string][]string, owners []string, role string) mode {
	flags, declared := roles[role]
	switch {
	case slices.Contains(spec.Rotation.Never, role) || slices.Contains(flags, "NOLOGIN"):
		return never
	case slices.Contains(spec.Rotation.InPlace, role):
		return inPlace
	case !declared || len(role) > model.MaxRotatedRole:
		return never
	case slices.Contains(spec.Rotation.NewLogin, role):
		return newLogin
	case !p.all || role == config.DefaultSuperuser || slices.Contains(owners, role):
		return never
	case strings.HasSuffix(role, "_owner"+model.UserSuffix): // of a prepared database or schema
		return never
	}
	return newLogin
}

// step is one change to the passwords of an account.
type step struct {
	row      model.Secret  // with the revision that was read; 0 for a new row
	password func() string // nil keeps the password
	message  string        // of the event, if any
}

// steps returns what is due for an account. The interval of a password of unknown age begins when that is first seen.
func (p policy) steps(a account, m mode, now time.Time) (due []step) {
	current := a.current()
	role := a.own.User
	since := current.Since
	if login, ok := model.ParseLogin(current.User); ok && m == newLogin {
		since = login.Created
	}

	switch {
	case m == never:
		return nil
	case since.IsZero():
		due = append(due, step{row: current})
	case now.Sub(since) < p.interval:
	case m == inPlace:
		due = append(due, step{current, NewPassword, "rotated the password of role " + role})
	default:
		login := model.Login{Role: role, Created: now}
		row := model.Secret{Cluster: current.Cluster, User: login.Key()}
		due = append(due, step{row, NewPassword, fmt.Sprintf("added login %s for role %s", login.Name(), role)})
	}

	previous := a.own
	for _, next := range a.logins {
		successor, _ := model.ParseLogin(next.User)
		end := successor.Created.Add(p.overlap)
		retire := !now.Before(end) && previous.Since.Before(end) // otherwise it is still valid, or retired already
		if retire {
			if login, isLogin := model.ParseLogin(previous.User); isLogin {
				noPassword := func() string { return "" }
				due = append(due, step{previous, noPassword, "login " + login.Name() + " has expired"})
			} else {
				due = append(due, step{previous, NewPassword, "replaced the original password of role " + role})
			}
		}
		previous = next
	}
	return due
}

// Rotator rotates passwords on schedule. It runs on the Raft leader; the primaries then apply the changes.
type Rotator struct {
	Store      fsm.Store
	LiveStatus LiveFunc
}

// Controller returns the leader controller that rotates the passwords of each cluster.
func (r *Rotator) Controller() service.Controller {
	return service.Controller{
		Name:    "password-rotation",
		Topics:  []fsm.Topic{fsm.ClustersTopic, fsm.SettingsTopic},
		Keys:    rotating,
		Pause:   minCheckPause,
		Workers: 1, // a new policy must not flood Raft, which failovers need
		Reconcile: func(ctx context.Context, key service.Key) (time.Duration, error) {
			return checkInterval, r.RotateDue(ctx, key.Cluster, time.Now())
		},
	}
}

// covers reports whether any password of c may need rotation. A stopped or standby cluster could not apply a change.
func (p policy) covers(c *model.Cluster) bool {
	return c.Deleted == nil && c.Spec.Instances > 0 && !c.Spec.Standby.Enabled() && !c.IsSubscriber() &&
		(p.all || !c.Spec.Rotation.IsZero())
}

func rotating(state *fsm.State) service.Keys {
	keys := service.Keys{}
	p := policyOf(state.SettingValue)
	for c := range state.Clusters() {
		if p.covers(&c) {
			keys[service.Key{Cluster: c.Name}] = service.Version(p, state.Changed(fsm.ClusterTopic(c.Name)))
		}
	}
	return keys
}

// RotateDue makes the changes that are due in a cluster at now. A failure affects only one role.
func (r *Rotator) RotateDue(ctx context.Context, cluster string, now time.Time) (failed error) {
	if err := r.Store.Linearize(ctx); err != nil { // a deposed leader may not know that a role is no longer rotated
		return err
	}

	state := r.Store.State()
	p := policyOf(state.SettingValue)
	c, _ := state.Cluster(cluster)
	if !state.Stands(model.DeclaredIf(p.covers(&c))) {
		return nil
	}
	if r.LiveStatus.mayHoldPasswords(state, cluster) { // the primary would take any write for a person's decision
		return nil
	}

	roles := c.Spec.Roles()
	owners := slices.Collect(maps.Values(c.Spec.AllDatabases()))
	for _, a := range accountsOf(state, &c) {
		for _, s := range p.steps(a, p.modeOf(&c.Spec, roles, owners, a.own.User), now.UTC()) {
			if err := r.commit(ctx, s, now.UTC()); err != nil && failed == nil {
				failed = fmt.Errorf("role %s: %w", a.own.User, err)
			}
		}
	}
	return failed
}

func (r *Rotator) commit(ctx context.Context, s step, now time.Time) (err error) {
	s.row.Since = now
	if s.password != nil {
		s.row.Ciphertext, err = r.Store.Encrypt([]byte(s.password()))
		if err != nil {
			return err
		}
	}

	commands := []fsm.Command{fsm.PutSecrets{Secrets: []model.Secret{s.row}, IfUnchanged: true}}
	if s.message != "" {
		commands = append(commands, fsm.Eventf(s.row.Cluster, model.SeverityInfo, model.EventPasswordRotated,
			"%s", s.message))
	}
	_, err = r.Store.Apply(ctx, commands...)
	return err
}
