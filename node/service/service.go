// Package service supervises the daemon's background tasks.
//
// A feature that works in the background describes a [Controller], and returns it as a part of its
// value. Only servers and samplers, which have no keys to reconcile, are a plain [Service]. [WhileLeader] restricts
// either to the Raft leader.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
)

// The delay before a restart doubles from minBackoff to maxBackoff. A run that lasts longer than maxBackoff resets it.
const (
	minBackoff = time.Second
	maxBackoff = time.Minute
)

// Service is a background task of the daemon.
type Service struct {
	// Name identifies the service in the log.
	Name string

	// Run does the work and must return soon after ctx is canceled. If it returns nil, the service has finished. If
	// it returns an error or panics, it is called again after a delay, so it must release locks and other resources
	// with defer. A goroutine that it starts must recover its own panics; see package panics.
	Run func(ctx context.Context) error

	// Critical marks a service that the safety of failover depends on. It is never restarted within the process,
	// because its state may be inconsistent: an error stops all services and a panic crashes the daemon.
	Critical bool
}

// Loop adapts a function that handles its own errors to [Service.Run].
func Loop(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		run(ctx)
		return nil
	}
}

// Run runs the services concurrently and waits until all of them have returned. If a critical service fails, Run
// cancels the others and returns its error. Errors after ctx is canceled are ignored.
func Run(ctx context.Context, log *slog.Logger, services ...Service) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	errs := make([]error, len(services))
	var wg sync.WaitGroup
	for i, s := range services {
		wg.Go(func() {
			errs[i] = s.supervise(ctx, log)
			if errs[i] != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// supervise runs s until it finishes or ctx is canceled. It returns an error only for a critical service.
func (s Service) supervise(ctx context.Context, log *slog.Logger) error {
	if s.Critical {
		if err := s.Run(ctx); err != nil && ctx.Err() == nil {
			return fmt.Errorf("service %s failed: %w", s.Name, err)
		}
		return nil
	}

	for failures := 1; ; failures++ {
		started := time.Now()
		err := Recovering(log, s.Name, func() error { return s.Run(ctx) })
		if err == nil || ctx.Err() != nil {
			return nil
		}

		if time.Since(started) > maxBackoff {
			failures = 1
		}
		delay := backoff.Delay(failures, minBackoff, maxBackoff)
		log.Error("service failed; will restart", "service", s.Name, "error", err, "delay", delay)
		if clock.Sleep(ctx, delay) != nil {
			return nil
		}
	}
}

// Recovering calls run and converts a panic to a [*panics.Error]. It logs the stack of that, or of one that run returns
// from another goroutine.
func Recovering(log *slog.Logger, name string, run func() error) error {
	err := panics.Catch(run)
	if p, ok := errors.AsType[*panics.Error](err); ok {
		log.Error("service panicked", "service", name, "panic", p.Value, "stack", p.Stack)
	}
	return err
}

// Each calls do concurrently for all items and waits for the calls. If one panics, Each panics in its caller, where a
// controller or the HTTP server recovers.
func Each[T any](items []T, do func(n int, item T)) {
	var wg sync.WaitGroup
	recovered := make(chan string, len(items))
	for n, item := range items {
		wg.Go(func() {
			defer func() {
				if p := recover(); p != nil {
					recovered <- fmt.Sprintf("%v\n%s", p, debug.Stack())
				}
			}()
			do(n, item)
		})
	}

	wg.Wait()
	if len(recovered) > 0 {
		panic(<-recovered)
	}
}
