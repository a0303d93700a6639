package wait

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

// GitSource waits until a git source has finished the run that was requested at revision, or a later one, and returns
// it. It outlasts an outage of the API.
func (w Waiter) GitSource(ctx context.Context, name string, revision uint64) (api.GitSource, error) {
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	for reported := time.Now(); clock.Sleep(ctx, 100*time.Millisecond) == nil; {
		out, err := w.Client.GitSource(ctx, name, client.ReadOptions{Consistent: true})
		started := err == nil && out.Status.Revision >= revision
		switch {
		case err != nil && model.CodeOf(err) != model.CodeUnavailable && ctx.Err() == nil:
			return out, err
		case started && out.Status.State != model.GitPending:
			return out, nil
		case time.Since(reported) < 5*time.Second:
		case started:
			reported = time.Now()
			w.Progress("applying commit %.12s", out.Status.Commit)
		default:
			reported = time.Now()
			w.Progress("waiting for the Raft leader to fetch the repository")
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return api.GitSource{}, model.Errorf(model.CodeUnavailable, "git source %s has no result after %s", name, w.Timeout).
			WithHint("the synchronization continues; see pgctl sync status %s", name)
	}
	return api.GitSource{}, ctx.Err()
}
