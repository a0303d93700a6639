package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/netif"
)

const (
	// retrialInterval is the time between two trials of a step that has failed.
	retrialInterval = 10 * time.Second
	// A login counts as failed after this many attempts, since a new password or certificate needs a moment to arrive.
	loginAttempts = 3
	loginPause    = 1500 * time.Millisecond
)

var (
	// needReadinessInputs is for the evidence of a change, which costs a few system calls and nothing in PostgreSQL.
	needReadinessInputs = ha.Need{Subject: ha.Untraced, Within: 3 * time.Second}
	// needTrial is for the changes that leave no such evidence.
	needTrial = ha.Need{Subject: ha.Untraced, Within: 30 * ha.AuditInterval}
)

// readinessKeeper tries the next steps of a running instance: a start, a promotion, a login to each possible primary,
// and the routes to its clients. It repeats a trial when its inputs have changed, and otherwise rarely.
type readinessKeeper struct {
	env
	cluster    *clusterCache
	address    string // of the host
	liveStatus func(cluster string) []api.LiveStatus

	latest atomic.Pointer[model.Readiness] // the results of the trials
	routes atomic.Pointer[clientRoutes]

	mu     sync.Mutex // held during trials
	local  trial
	steps  model.Readiness // the results of local
	logins map[model.Incarnation]*loginTrial
}

// trial tells when a step was last tried.
type trial struct {
	at     time.Duration // 0 for never
	inputs string
	failed bool
}

type loginTrial struct {
	trial
	fault string
}

func (k *readinessKeeper) isOutdated(t *trial, inputs string) bool {
	return inputs != t.inputs || k.isDue(needTrial, ha.Evidence{}, t.at) || (t.failed && k.now()-t.at >= retrialInterval)
}

// current does not wait for a trial.
func (k *readinessKeeper) current() (r model.Readiness) {
	if latest := k.latest.Load(); latest != nil {
		r = *latest
	}

	routes := k.routes.Load()
	if routes == nil || k.isDue(needRoutes, ha.Evidence{}, routes.at) {
		routes = k.lookUpRoutes()
	}
	r.Networks = routes.networks
	r.Unrouted = routes.unrouted
	return r
}

// Reconcile repeats the trials that are outdated. It leaves the CPU to an election.
func (k *readinessKeeper) Reconcile(ctx context.Context, task node.Task) error {
	l := &task.View.Leadership
	if !l.Phase.Stable() || !task.View.Postgres.Open || !k.mu.TryLock() {
		return nil
	}
	defer k.mu.Unlock()

	before := k.current()
	files := k.pg.ReadinessInputs()
	if k.isOutdated(&k.local, files) && !task.View.Postgres.DiskFull {
		k.tryLocalSteps(ctx, files)
	}
	k.tryLogins(ctx, &task, files)
	k.publish()

	if after := k.current(); !after.Equal(&before) && task.Notify != nil {
		task.Notify()
	}
	return nil
}

// confirm repeats what the instance needs in order to become the primary. It fails only if ctx is done first.
func (k *readinessKeeper) confirm(ctx context.Context) (model.Readiness, error) {
	for !k.mu.TryLock() {
		if err := clock.Sleep(ctx, ha.TickInterval/10); err != nil {
			return model.Readiness{}, err
		}
	}
	defer k.mu.Unlock()

	k.tryLocalSteps(ctx, k.pg.ReadinessInputs())
	k.publish()
	k.lookUpRoutes()
	return k.current(), ctx.Err()
}

// tryLocalSteps needs mu.
func (k *readinessKeeper) tryLocalSteps(ctx context.Context, inputs string) {
	found := model.Readiness{
		StartError:     describeObstacle(k.pg.TryStart(ctx)),
		PromotionError: describeObstacle(k.pg.TryPromotion(ctx)),
		ReceiverError:  describeObstacle(k.pg.TryWALReceiver()),
	}
	if ctx.Err() != nil {
		return
	}

	k.steps = found
	k.local = trial{at: k.now(), inputs: inputs, failed: !found.Equal(&model.Readiness{})}
}

// describeObstacle leaves out a lack of space, which is reported as such.
func describeObstacle(err error) string {
	if err == nil || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return ""
	}
	return untrusted.Shorten(untrusted.Line(err.Error()), maxReportText)
}

// tryLogins needs mu.
func (k *readinessKeeper) tryLogins(ctx context.Context, task *node.Task, files string) {
	previous := k.logins
	k.logins = map[model.Incarnation]*loginTrial{}
	if task.View.Leadership.Phase == model.Following { // its data has no replication role of its own yet
		return
	}

	var due []func()
	for _, m := range task.View.Members {
		mayLead := m.Desired == model.DesiredRunning && task.Cluster.Spec.Tags[m.Name].Promotable()
		if m.Incarnation == k.self.Incarnation || !mayLead {
			continue
		}

		t := previous[m.Incarnation]
		if t == nil {
			t = &loginTrial{}
		}
		k.logins[m.Incarnation] = t

		address := task.Hosts[m.Host].Address
		ip, _ := netip.ParseAddr(address) // for a name, only the audit notices another source
		inputs := fmt.Sprint(files, address, task.Cluster.Status.Port, netif.SourceFor(ip))
		if k.isOutdated(&t.trial, inputs) {
			due = append(due, func() { k.tryLogin(ctx, t, inputs, m.Incarnation, address) })
		}
	}
	service.Each(due, func(_ int, try func()) { try() })
}

// tryLogin blames the login only if the other instance works meanwhile. Otherwise it leaves t outdated.
func (k *readinessKeeper) tryLogin(
	ctx context.Context, t *loginTrial, inputs string, to model.Incarnation, address string,
) {
	var err error
	for attempt := 1; k.works(to); attempt++ {
		if attempt > loginAttempts {
			*t = loginTrial{trial{at: k.now(), inputs: inputs, failed: true}, untrusted.Shorten(err.Error(), maxReportText)}
			return
		}

		port, _ := k.cluster.endpoints()
		err = control.TryLogin(ctx, k.pg.Upstream(address, port, "pgctl-probe"))
		if err == nil {
			*t = loginTrial{trial: trial{at: k.now(), inputs: inputs}}
			return
		}
		if k.budget.Overloaded() || clock.Sleep(ctx, loginPause) != nil { // a later trial decides
			return
		}
	}
	*t = loginTrial{}
}

// works reports whether the heartbeats of another instance show that it should admit a member.
func (k *readinessKeeper) works(other model.Incarnation) bool {
	if k.liveStatus == nil {
		return false
	}
	return slices.ContainsFunc(k.liveStatus(k.self.Cluster), func(l api.LiveStatus) bool {
		current := l.Role == api.RolePrimary || (l.Streaming && !l.Lagging)
		responsive := l.StalledMs == 0 && l.PortError == "" && l.Access == model.Access{}
		return l.Incarnation == other && l.Current().Open && current && responsive
	})
}

// publish needs mu.
func (k *readinessKeeper) publish() {
	r := k.steps
	for _, to := range slices.Sorted(maps.Keys(k.logins)) {
		if fault := k.logins[to].fault; fault != "" {
			r.Logins = append(r.Logins, model.LoginFault{To: to, Error: fault})
		}
	}
	k.latest.Store(&r)
}
