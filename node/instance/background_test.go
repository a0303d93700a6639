package instance

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/control"
)

func backgroundFunc(f ReconcilerFunc) BackgroundReconciler {
	return BackgroundReconciler{
		Name: "test", Interval: 5 * time.Second, Timeout: 10 * time.Second,
		New: func(model.Instance, *control.Handle) Reconciler { return f },
	}
}

// runBackground offers a task every second for the given time, then stops the runner and returns its events. It must
// be called in a synctest bubble.
func runBackground(d time.Duration, list ...BackgroundReconciler) (events []string) {
	start := time.Now()
	r := newBackgroundRunner(env{
		pg:   &control.Instance{},
		self: model.Instance{Name: "shop-0"}, log: slog.New(slog.DiscardHandler),
		now:         func() time.Duration { return time.Since(start) },
		recordEvent: func(e model.Event) { events = append(events, e.Kind.String()+": "+e.Message) },
	}, list)
	for time.Since(start) < d {
		r.startDue(node.Task{})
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
