package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
)

// RandomSequence returns a scenario that injects randomly chosen faults into one cluster for the given
// duration. A single writer runs throughout, and crash counts carry over between faults.
func RandomSequence(seed uint64, duration time.Duration) Scenario {
	candidates := slices.DeleteFunc(All(), func(s Scenario) bool {
		ownClients := s.proxy != nil || s.route != (api.DSNRequest{})
		return !s.reusesCluster() || s.noQuorum || s.prepare != nil || ownClients
	})
	// A second crash within ten minutes is restarted in place, so this covers both paths.
	candidates = append(candidates, Scenario{Name: "postmaster SIGKILL, possibly repeated", fault: killPostmaster})

	var causes codes
	for _, s := range candidates {
		causes = append(causes, s.causes...)
	}
	slices.Sort(causes)

	return Scenario{
		Name:   fmt.Sprintf("random faults for %s, seed %d", duration, seed),
		MaxGap: 90 * time.Second,
		causes: slices.Compact(causes),
		fresh:  true,
		fault: func(ctx context.Context, r *run) error {
			rng := rand.New(rand.NewPCG(seed, 0))
			for end := time.Now().Add(duration); time.Now().Before(end); {
				s := candidates[rng.IntN(len(candidates))]
				r.logf("%s", s.Name)
				if err := r.injectAndHeal(ctx, s); err != nil {
					return fmt.Errorf("%s: %w", s.Name, err)
				}
			}
			return nil
		},
	}
}

// injectAndHeal runs the fault of s and waits until the cluster is healthy again.
func (r *run) injectAndHeal(ctx context.Context, s Scenario) error {
	if err := r.castVictim(ctx, s.victim); err != nil {
		return err
	}
	if err := s.fault(ctx, r); err != nil {
		return err
	}
	if _, err := r.moved(ctx); err != nil { // there must be a primary during the fault
		return err
	}

	if err := r.endFault(ctx); err != nil {
		return err
	}
	moved, err := r.moved(ctx)
	if err != nil {
		return err
	}
	if moved && s.NoFailover {
		return errors.New("unexpected failover")
	}
	return nil
}
