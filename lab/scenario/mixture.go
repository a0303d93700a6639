package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Mixture plays faults of the list one after the other on one cluster, drawn by a seed, for a time, while one client
// writes through all of them. What the cluster learns and counts stays.
func Mixture(seed uint64, lasts time.Duration) Scenario {
	drawn := slices.DeleteFunc(All(), func(s Scenario) bool {
		return s.where != apart || s.size != 0 || s.settings != "" || s.durable != "" || s.archived || s.fresh || s.through != nil
	})
	drawn = append(drawn, Scenario{Name: "postmaster SIGKILL, perhaps again", fault: postmasterKilled}) // the second within ten minutes is restarted in place
	return Scenario{
		Name: fmt.Sprintf("a mixture for %s, seed %d", lasts, seed), MostGap: patience, where: apart, fresh: true,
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

// next plays one more fault, and waits until all is well again.
func (r *run) next(ctx context.Context, s Scenario) error {
	if err := s.fault(ctx, r); err != nil {
		return err
	}
	if _, err := r.moved(ctx); err != nil { // somebody leads while the fault lasts
		return err
	}
	if err := r.end(ctx); err != nil {
		return err
	}
	moved, err := r.moved(ctx)
	if err == nil && moved && s.Stays {
		err = errors.New("the leader moved without cause")
	}
	if err != nil {
		return err
	}
	r.before, err = r.look(ctx)
	return err
}
