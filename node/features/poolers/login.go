package poolers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	loginInterval = 15 * time.Second
	// loginAttempts is how many logins must fail in a row to be reported. After an outage PgBouncer refuses the first.
	loginAttempts = 4
	// loginWaitInterval is the time between looks at a pooler that is not ready for a login.
	loginWaitInterval = 200 * time.Millisecond
)

// loginOf is the key of the outcome of a pooler's logins.
type loginOf identity

// loginCheck is what checkLogin remembers.
type loginCheck struct {
	database int // position of the one in which a login last worked
	failures int // since then
}

// checkLogin tries a login through the pooler, for Problem. It holds no lock meanwhile, so it cannot delay a failover.
func (w *worker) checkLogin(ctx context.Context) (again time.Duration, _ error) {
	state := w.Store.State()
	cluster, _ := state.Cluster(w.id.cluster)
	l, _ := state.Leadership(w.id.cluster)
	if l.Phase == model.Following || cluster.IsSubscriber() { // the role and the function come from the source
		w.recordOutcome(loginOf(w.id), nil)
		return 0, nil
	}

	w.control.Lock()
	paused := w.state.Pause != nil
	w.control.Unlock()
	if problem, _ := w.outcomes.Load(w.id); problem != "" || paused || l.Phase != model.Steady {
		return loginWaitInterval, nil
	}

	databases := []string{"postgres"}
	if len(cluster.Spec.UserHBA()) > 0 { // they may admit the pooler only to some, so each failure moves on to the next
		databases = append(databases, slices.Sorted(maps.Keys(cluster.Spec.AllDatabases()))...)
	}
	try := func(n int) error {
		database := databases[n%len(databases)]
		if err := w.process.CheckLogin(ctx, w.Address, cluster.Spec.Pooler, database); err != nil {
			return fmt.Errorf("a login to database %s failed: %w", database, err)
		}
		return nil
	}

	n := w.login.database + w.login.failures
	err := try(n)
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if err == nil {
		// After a failed login PgBouncer refuses the next client of that database, which should not be a user's.
		for back := 1; back <= min(w.login.failures, len(databases)-1); back++ {
			_ = try(n - back) // the rules may still refuse it
		}
		w.login = loginCheck{database: n}
		w.recordOutcome(loginOf(w.id), nil)
		return loginInterval, nil
	}

	w.login.failures++
	if w.login.failures < loginAttempts {
		return time.Duration(w.login.failures) * loginWaitInterval, nil
	}
	w.recordOutcome(loginOf(w.id), err)
	return checkInterval, nil
}
