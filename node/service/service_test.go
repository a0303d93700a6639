package service

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var (
	discard = slog.New(slog.DiscardHandler)
	errTest = errors.New("test failure")
)

func TestRestartBackoff(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error": func() error { return errTest },
		"panic": func() error { panic(errTest) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				want := []float64{0, 1, 2, 4, 8, 16, 32, 60, 60, 1}
				var delays []float64
				ended := time.Now()
				err := Run(t.Context(), discard, Service{Run: func(context.Context) error {
					delays = append(delays, time.Since(ended).Seconds())
					switch len(delays) {
					case len(want) - 1:
						time.Sleep(2 * maxBackoff) // resets the backoff
					case len(want):
						return nil
					}
					ended = time.Now()
					return fail()
				}})
				withinJitter := func(got, most float64) bool { return got <= most && got >= most*3/4 }
				if err != nil || !slices.EqualFunc(delays, want, withinJitter) {
					t.Errorf("delays = %v, error = %v; want %v", delays, err, want)
				}
			})
		})
	}
}

func TestCriticalErrorStopsAllServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := false
		err := Run(t.Context(), discard,
			Service{Name: "slow to stop", Run: Loop(func(ctx context.Context) {
				<-ctx.Done()
				time.Sleep(time.Second)
				stopped = true
			})},
			Service{Name: "in backoff", Run: func(context.Context) error { return errors.New("not critical") }},
			Service{Name: "critical", Critical: true, Run: func(context.Context) error {
				time.Sleep(time.Minute)
				return errTest
			}},
		)
		if !errors.Is(err, errTest) || !stopped {
			t.Errorf("error = %v, stopped = %v; want the critical error after all services stopped", err, stopped)
		}
	})
}

func TestCriticalPanicIsNotRecovered(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the panic did not propagate")
		}
	}()
	s := Service{Critical: true, Run: func(context.Context) error { panic(errTest) }}
	_ = s.supervise(t.Context(), discard)
}

func TestShutdownIsNotAFailure(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Run(ctx, discard, Service{Critical: true, Run: context.Context.Err}); err != nil {
		t.Error(err)
	}
}
