package scenario

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

func (env *Env) status(ctx context.Context) (api.ClusterStatus, error) {
	out, err := env.api.Status(ctx, env.cluster, client.ReadOptions{})
	return out.ClusterStatus, err
}

// waitForProblem waits until the status has a problem with one of the codes, in any position.
func (env *Env) waitForProblem(ctx context.Context, wanted ...model.ProblemCode) (found api.Problem, err error) {
	err = env.poll(ctx, fmt.Sprint("the problem ", wanted), func(ctx context.Context) error {
		status, err := env.status(ctx)
		if err != nil {
			return err
		}
		for _, p := range status.Problems {
			if slices.Contains(wanted, p.Code) {
				found = p
				return nil
			}
		}
		return fmt.Errorf("%s: %s", status.Health, status.Summary)
	})
	return found, err
}

// hold leaves a fault in effect for so long that H1 applies if new clients fail.
func hold(ctx context.Context) error { return harness.Sleep(ctx, 14*time.Second) }

// runRemedy runs the command of the first problem, as an admin would. It fails if there is none.
func (r *run) runRemedy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	status, err := r.status(ctx)
	if err != nil {
		return err
	}
	if len(status.Problems) == 0 || status.Problems[0].Command == "" {
		return fmt.Errorf("H2: status gives no command: %s: %s", status.Health, status.Summary)
	}

	command := status.Problems[0].Command
	r.logf("running the remedy: %s", command)
	if _, err := (workstation{r.Lab}).runConfirming(ctx, "sh", "-ec", command); err != nil {
		return fmt.Errorf("H2: the remedy has failed: %w", err)
	}
	return nil
}
