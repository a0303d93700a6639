package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/roles"
)

func backgroundFunc(f ReconcilerFunc) BackgroundReconciler {
	return BackgroundReconciler{
		Name: "test", Interval: 5 * time.Second, Timeout: 10 * time.Second, Needs: []ha.Need{needAlways},
		New: func(model.Instance, *control.Handle) Reconciler { return f },
	}
}

// runBackground offers a task every second for the given time, then stops the runner and returns its events. It must
// be called in a synctest bubble.
func runBackground(d time.Duration, list ...BackgroundReconciler) (events []string) {
	return runBackgroundWith(d, nil, func() node.Task { return node.Task{} }, list...)
}

// runBackgroundWith is runBackground for the tasks that nextTask returns. The clock reads an hour at the start.
func runBackgroundWith(
	d time.Duration, version *rolesVersion, nextTask func() node.Task, list ...BackgroundReconciler,
) (events []string) {
	start := time.Now()
	r := newBackgroundRunner(env{
		roles: version,
		pg:    &control.Instance{},
		self:  model.Instance{Name: "shop-0"}, log: slog.New(slog.DiscardHandler),
		now:         func() time.Duration { return time.Hour + time.Since(start) },
		recordEvent: func(e model.Event) { events = append(events, e.Kind.String()+": "+e.Message) },
	}, list)
	for time.Since(start) < d {
		r.startDue(nextTask())
		time.Sleep(time.Second)
		synctest.Wait()
	}
	r.stop()
	return events
}

func TestBackgroundBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var runs []float64
		runBackground(205*time.Second, backgroundFunc(func(context.Context, node.Task) error {
			runs = append(runs, time.Since(start).Seconds())
			if len(runs) <= 6 {
				return errors.New("broken")
			}
			return nil
		}))
		for n, most := range []float64{5, 10, 20, 40, 60, 60, 5} {
			if delay := runs[n+1] - runs[n]; delay > most || delay < max(5, most*3/4) {
				t.Errorf("ran at %v seconds; delay %d should be up to a quarter below %v", runs, n, most)
			}
		}
	})
}

func TestBackgroundFailureAndRecoveryAreReportedOnce(t *testing.T) {
	for message, fail := range map[string]func(context.Context) error{
		"broken":                             func(context.Context) error { return errors.New("broken") },
		"panic: bug (at background_test.go:": func(context.Context) error { panic("bug") },
		"context deadline exceeded":          func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		synctest.Test(t, func(t *testing.T) {
			runs := 0
			events := runBackground(time.Minute, backgroundFunc(func(ctx context.Context, _ node.Task) error {
				runs++
				if runs <= 2 {
					return fail(ctx)
				}
				return nil
			}))
			want := []string{
				"reconciler.failed: test failed on shop-0: " + message,
				"reconciler.recovered: test has recovered on shop-0",
			}
			if !slices.EqualFunc(events, want, strings.HasPrefix) {
				t.Errorf("events = %q, want %q", events, want)
			}
		})
	}
}

// A reconciler that ignores its context is reported and not started again. It blocks neither others nor shutdown.
func TestBackgroundHangIsIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung, healthy atomic.Int32
		events := runBackground(time.Minute,
			backgroundFunc(func(context.Context, node.Task) error { hung.Add(1); <-t.Context().Done(); return nil }),
			backgroundFunc(func(context.Context, node.Task) error { healthy.Add(1); return nil }),
		)
		if hung.Load() != 1 || healthy.Load() != 12 || len(events) != 1 || !strings.Contains(events[0], "timeout") {
			t.Errorf("hung ran %d times, healthy %d times; events = %q", hung.Load(), healthy.Load(), events)
		}
	})
}

func TestBackgroundReconcilersRunForTheirNeeds(t *testing.T) {
	const changeAt = 31 * time.Second
	calm := node.Task{Evidence: ha.Evidence{Unchanged: true}}
	catalogs := []ha.Need{needCatalogs}
	evidence := func(task *node.Task) { task.Unchanged = false }

	for name, c := range map[string]struct {
		needs     []ha.Need
		change    func(*node.Task) // lasts from changeAt to the end, 15 s later
		inputs    bool             // change at that time
		newRoles  bool
		unsettled int // runs
		want      []float64
	}{
		"WAL alone":  {needs: catalogs, want: []float64{0}},
		"evidence":   {needs: catalogs, change: evidence, want: []float64{0, 31, 35, 40, 45}},
		"no needs":   {change: evidence, want: []float64{0}},
		"spec":       {change: func(task *node.Task) { task.Cluster.Revision = 2 }, want: []float64{0, 31}},
		"promotion":  {change: func(task *node.Task) { task.View.Postgres.Primary = true }, want: []float64{0, 31}},
		"inputs":     {inputs: true, want: []float64{0, 31}},
		"unsettled":  {unsettled: 2, want: []float64{0, 1, 3}},
		"same roles": {needs: []ha.Need{{Subject: ha.Roles, Within: auditInterval}}, change: evidence, want: []float64{0}},
		"altered roles": {
			needs: []ha.Need{{Subject: ha.Roles, Within: auditInterval}}, change: evidence, newRoles: true,
			want: []float64{0, 31},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			changed := func() bool { return time.Since(start) >= changeAt }
			var runs []float64
			spec := backgroundFunc(func(context.Context, node.Task) error {
				runs = append(runs, time.Since(start).Seconds())
				if len(runs) <= c.unsettled {
					return ErrUnsettled
				}
				return nil
			})
			spec.Interval = time.Second
			spec.Needs = c.needs
			spec.Inputs = func(string) uint64 { return service.Version(c.inputs && changed()) }

			version := &rolesVersion{read: func(context.Context) (roles.Version, error) {
				return roles.Version{Roles: fmt.Sprint(c.newRoles && changed())}, nil
			}}
			events := runBackgroundWith(changeAt+15*time.Second, version, func() node.Task {
				version.expire()
				task := calm
				if c.change != nil && changed() {
					c.change(&task)
				}
				return task
			}, spec)
			if !slices.Equal(runs, c.want) || len(events) > 0 {
				t.Errorf("%s: ran at %v seconds, want %v; events: %q", name, runs, c.want, events)
			}
		})
	}
}
