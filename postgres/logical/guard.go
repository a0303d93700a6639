package logical

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// every calls do at intervals, until the returned function is called.
func every(ctx context.Context, interval time.Duration, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var worker sync.WaitGroup
	worker.Go(func() {
		for clock.Sleep(ctx, interval) == nil {
			do(ctx)
		}
	})

	return func() {
		cancel()
		worker.Wait()
	}
}

// guardUpdates calls unpublishKeyless at intervals, as [Link.Check] does while no job runs, until it is stopped.
func (l Link) guardUpdates(ctx context.Context, from Server) (stop func()) {
	return every(ctx, 5*time.Second, func(ctx context.Context) {
		for _, database := range l.Databases {
			if c, err := from.dial(ctx, database, migration().InJob()); err == nil {
				_ = l.unpublishKeyless(ctx, c) // the job has its own errors
				c.close()
			}
		}
	})
}

const (
	lockCheckInterval = 500 * time.Millisecond
	lockChecksToYield = 3
)

// lockGuard ends a session of a pass that keeps an application waiting for a table. DDL has to wait for any reader of
// the table, which may take hours, and all other users of the table then wait for the DDL.
type lockGuard struct {
	from    *client // older than the sessions that it may end
	strikes map[lockHolder]int
	yielded atomic.Bool
}

// lockHolder is a transaction.
type lockHolder struct {
	PID   int
	Began string
}

// check ignores errors, since the pass has its own.
func (g *lockGuard) check(ctx context.Context) {
	holders, _ := structs[lockHolder](ctx, g.from, `select distinct own.pid, own.xact_start::text
		from (select pid from pg_locks where not granted and locktype = 'relation' offset 0) l
			join pg_stat_activity waiting using (pid) cross join unnest(pg_blocking_pids(l.pid)) blocker
			join pg_stat_activity own on own.pid = blocker
		where own.application_name = $1 and own.usename = session_user and own.xact_start is not null
			and own.backend_start > (select backend_start from pg_stat_get_activity(pg_backend_pid()))
			and not starts_with(waiting.application_name, $1) and waiting.usesysid is not null`, application)

	earlier := g.strikes
	g.strikes = map[lockHolder]int{}
	for _, h := range holders {
		g.strikes[h] = earlier[h] + 1
		if g.strikes[h] >= lockChecksToYield {
			g.yielded.Store(true)
			_ = g.from.exec(ctx, "select pg_terminate_backend($1::int)", h.PID)
		}
	}
}
