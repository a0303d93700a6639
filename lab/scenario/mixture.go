package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// RandomSequence returns a scenario that injects randomly chosen faults into one cluster for the given
// duration. A single writer runs throughout, and adaptive timeouts and crash counts carry over between
// faults.
func Mixture(seed uint64, lasts time.Duration) Scenario {
	drawn := slices.DeleteFunc(All(), func(s Scenario) bool {
		return s.where != apart || s.size != 0 || s.settings != "" || s.durable != "" || s.archived || s.fresh || s.through != nil
	})
	// A second crash within ten minutes is restarted in place, so this covers both paths.
	drawn = append(drawn, Scenario{Name: "postmaster SIGKILL, possibly repeated", fault: postmasterKilled})
	return Scenario{
		Name: fmt.Sprintf("random faults for %s, seed %d", lasts, seed), MostGap: patience, where: apart, fresh: true,
		fault: func(ctx context.Context, r *run) error {
			draw := rand.New(rand.NewPCG(seed, 0))
			for end := time.Now().Add(lasts); time.Now().Before(end); {
				s := drawn[draw.IntN(len(drawn))]
				r.say("%s", s.Name)
				if err := r.next(ctx, s); err != nil {
					return fmt.Errorf("%s: %w", s.Name, err)
				}
			}
			return nil
		},
	}
}

// injectAndHeal runs the fault of s and waits until the cluster is healthy again.
func (r *run) next(ctx context.Context, s Scenario) error {
	if err := s.fault(ctx, r); err != nil {
		return err
	}
	if _, err := r.moved(ctx); err != nil { // there must be a primary during the fault
		return err
	}
	if err := r.end(ctx); err != nil {
		return err
	}
	moved, err := r.moved(ctx)
	if err == nil && moved && s.Stays {
		err = errors.New("unexpected failover")
	}
	if err != nil {
		return err
	}
	r.before, err = r.look(ctx)
	return err
}
