package wait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Change is a change to a cluster's manifest.
type Change struct {
	Index      uint64 // of the store
	ReloadOnly bool   // see api.ClusterStatus.Outstanding
	// Repeated is set if the manifest was stored already. The wait is then not for lost standbys to return.
	Repeated bool
}

// Applied waits until the changes, by cluster, are in effect in PostgreSQL. A cluster in which that cannot happen does
// not end the wait for the others; the worst error is returned, and the others are reported. A new clone whose
// data falls short is such an error too.
func (w Waiter) Applied(ctx context.Context, changes map[string]Change) error {
	names := slices.Sorted(maps.Keys(changes))
	if len(names) == 0 {
		return nil
	}

	only := names[0]
	after := changes[names[0]].Index
	w.interval = 100 * time.Millisecond
	for _, name := range names[1:] {
		only = ""
		after = min(after, changes[name].Index)
		w.interval = time.Second // each response is large
	}
	w.hide = func(e model.Event) bool {
		c, awaited := changes[e.Cluster]
		return !awaited || e.Index < c.Index || (only == "" && e.Severity == model.SeverityInfo)
	}

	began := time.Now()
	var failures []error
	ready := map[string]Change{}
	shown := map[string]string{}
	err := w.Until(ctx, only, max(after, 1)-1, func(ctx context.Context) (bool, string, error) {
		all, err := w.statuses(ctx, only)
		names = slices.DeleteFunc(names, func(name string) bool {
			if err != nil || all.Index < changes[name].Index {
				return false
			}

			status := all.Of(name)
			if changes[name].Repeated && time.Since(began) > api.HeartbeatTimeout { // a new instance has reported by then
				status = withoutLostStandbys(status)
			}

			text, failure := status.Outstanding(changes[name].ReloadOnly)
			switch {
			case failure != nil:
				failures = append(failures, failure)
			case text == "":
				ready[name] = changes[name]
				w.Progress("%s: %s", name, all.Of(name).Outcome())
			case only == "" && text != shown[name]:
				w.Progress("%s  %s: %s", time.Now().Format(time.TimeOnly), name, text)
			}
			shown[name] = text
			return text == ""
		})

		state := fmt.Sprintf("%d of %d clusters are ready; waiting for %s",
			len(changes)-len(names)-len(failures), len(changes), strings.Join(names, ", "))
		return len(names) == 0, cmp.Or(shown[only], state), err
	})
	if err != nil {
		return w.worst(append(failures, err))
	}
	return w.worst(append(failures, w.incompleteClones(ctx, only, ready)...))
}

// incompleteClones returns the errors of the clones and restores that the changes have begun, and whose data falls
// short. name limits the request to one cluster.
func (w Waiter) incompleteClones(ctx context.Context, name string, changes map[string]Change) (failures []error) {
	if len(changes) == 0 {
		return nil
	}
	all, err := w.Client.Operations(ctx, name, client.ReadOptions{})
	if err != nil {
		return []error{err}
	}

	w.Progress = func(string, ...any) {}
	for _, op := range all.Operations {
		change, isChanged := changes[op.Cluster]
		isStarted := op.Kind == model.OpRestore && op.Index == change.Index // by the start of a stopped cluster
		if (op.Kind != model.OpClone && !isStarted) || !isChanged || (!op.Active() && op.Revision < change.Index) {
			continue
		}
		if op.Active() && op.Wait == nil { // it ends a moment after its cluster is ready
			op, _ = w.Operation(ctx, op.ID) // op has the error that matters
		}
		if err := op.Err(); errors.Is(err, model.ErrIncomplete) {
			failures = append(failures, fmt.Errorf("%s: %w", op.Cluster, err))
		}
	}
	return failures
}

// withoutLostStandbys leaves out the lack of redundancy that is due to standbys whose hosts do not answer.
func withoutLostStandbys(status api.ClusterStatus) api.ClusterStatus {
	lost := map[string]bool{}
	for _, p := range status.Problems {
		if p.Code == "standby-unreachable" {
			lost[p.Instance] = true
		}
	}

	isLost := func(i api.InstanceRef) bool { return lost[i.Instance] }
	status.Problems = slices.DeleteFunc(slices.Clone(status.Problems), func(p api.Problem) bool {
		return p.Concern == api.ConcernRedundancy && slices.ContainsFunc(p.WaitingFor, isLost)
	})
	return status
}

// worst returns the first error that is not model.ErrPending, or else the first, if any. It reports the others.
func (w Waiter) worst(failures []error) error {
	if len(failures) == 0 {
		return nil
	}

	at := max(0, slices.IndexFunc(failures, func(err error) bool { return !errors.Is(err, model.ErrPending) }))
	for n, err := range failures {
		if n != at {
			w.Progress("%s", model.AsError(err).Message)
		}
	}
	return failures[at]
}

// statuses returns the status of the named cluster, or of all.
func (w Waiter) statuses(ctx context.Context, name string) (api.Statuses, error) {
	if name == "" {
		return w.Client.Statuses(ctx, client.ReadOptions{})
	}
	one, err := w.Client.Status(ctx, name, client.ReadOptions{})
	if model.CodeOf(err) == model.CodeNotFound { // the daemon may be behind
		one, err = w.Client.Status(ctx, name, client.ReadOptions{Consistent: true})
	}
	return api.Statuses{Meta: one.Meta, Clusters: []api.ClusterStatus{one.ClusterStatus}}, err
}

// Failover waits until the instance to is an open primary in an epoch after that of before, or in that of an election
// that was still undecided. It fails with CodeConflict if another one is.
func (w Waiter) Failover(ctx context.Context, before api.StatusResponse, to string) error {
	first := before.Epoch + 1
	if before.Phase == model.Recruiting {
		first = before.Epoch
	}

	w.hide = func(e model.Event) bool { return e.Epoch != 0 && e.Epoch < first } // they can be recorded late
	return w.Until(ctx, before.Name, before.Index, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, before.Name, client.ReadOptions{})
		primary := detail.OpenPrimary()
		switch {
		case primary == "" || detail.Leadership.Epoch < first || detail.Leadership.Phase == model.Recruiting:
			return false, "waiting for " + to + " to be promoted and to accept connections", err
		case primary != to:
			return false, "", model.Errorf(model.CodeConflict, "%s became primary instead of %s", primary, to).
				WithHint("see pgctl events %s", before.Name)
		}

		w.Progress("%s: %s is primary in epoch %d and accepts connections", before.Name, to, detail.Leadership.Epoch)
		return true, "", nil
	})
}

// ForElection gives a cluster up to ten seconds to finish an ongoing or imminent election. It reports no error: if
// the cluster still has no open primary, the caller's next request fails with the reason.
func (w Waiter) ForElection(ctx context.Context, name string) {
	w.Timeout = 10 * time.Second
	w.interval = 100 * time.Millisecond
	_ = w.Until(ctx, name, 0, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, name, client.ReadOptions{})
		return err != nil || detail.Leadership == nil || detail.OpenPrimary() != "", "waiting for a primary", nil
	})
}

// Drained waits until a host that was drained at the given store index has no instances other than those of deleted
// clusters, whose data is only retained, and until it is no Raft server. It fails like [Waiter.Until], if check does
// while clusters are left, or with model.ErrPending once none of them can leave; the drain then continues.
func (w Waiter) Drained(ctx context.Context, host string, index uint64, check func(context.Context) error) error {
	w.interval = time.Second
	err := w.Until(ctx, "", index-1, func(ctx context.Context) (bool, string, error) {
		all, err := w.Client.Clusters(ctx, client.ReadOptions{})
		var remaining, deleted []string
		for _, c := range all.Clusters {
			if !slices.Contains(c.Hosts, host) {
				continue
			}
			if c.Deleted {
				deleted = append(deleted, c.Name)
			} else {
				remaining = append(remaining, c.Name)
			}
		}
		if len(remaining) > 0 {
			err = check(ctx)
		}
		if len(remaining) > 0 && err == nil {
			err = w.checkRoom(ctx, host, remaining)
		}

		done := all.Index >= index && len(remaining) == 0
		if done && len(deleted) > 0 {
			w.Progress("%s retains data of deleted clusters: %s (remove it with pgctl delete CLUSTER --keep 0s)",
				host, strings.Join(deleted, ", "))
		}
		return done, host + " still has instances of " + strings.Join(remaining, ", "), err
	})
	if err != nil {
		return err
	}
	return w.voteMoved(ctx, host)
}

// checkRoom fails with model.ErrPending if none of the clusters that remain on a drained host can leave it. It asks
// anew each time, because other changes can take the room that the drain has counted on.
func (w Waiter) checkRoom(ctx context.Context, host string, remaining []string) error {
	plan, err := w.Client.Drain(client.DryRun(ctx), host)
	switch {
	case err != nil:
		return err
	case plan.Changed:
		return model.Errorf(model.CodeRefused, "the drain of %s was ended by pgctl host undrain", host)
	case slices.ContainsFunc(remaining, func(cluster string) bool { return plan.Staying[cluster] == "" }):
		return nil
	}
	return model.Pendingf("the drain of %s waits for room for %s", host, strings.Join(remaining, ", ")).
		WithHint("it continues when a host is added or a stopped cluster runs; pgctl host undrain %s ends it", host)
}

// voteMoved waits until a drained host is no Raft server. It fails with model.ErrPending if no host can replace it.
func (w Waiter) voteMoved(ctx context.Context, host string) error {
	return w.Until(ctx, "", 0, func(ctx context.Context) (bool, string, error) {
		out, err := w.Client.Servers(ctx)
		switch {
		case err != nil:
			return false, "", err
		case !slices.ContainsFunc(out.Servers, func(s api.Server) bool { return s.Name == host }):
			// If the client uses that host, this fails until its daemon has restarted as an agent.
			if _, err := w.Client.Hosts(ctx, client.ReadOptions{Consistent: true}); err != nil {
				return false, "", err
			}
			w.Progress("%s is drained", host)
			return true, "", nil
		case out.Stuck:
			return false, "", model.Pendingf("%s has no instances left, but is still a Raft server", host).
				WithHint("add a host that may be a server; the vote then moves by itself")
		}
		return false, cmp.Or(out.Change, host+" is still a Raft server"), nil
	})
}

// GitSource waits until a git source has finished the run that was requested at revision, or a later one. It fails like
// [Waiter.Until]. A run that has failed is no error; the status shows it.
func (w Waiter) GitSource(ctx context.Context, name string, revision uint64) (out api.GitSource, err error) {
	w.interval = 100 * time.Millisecond
	err = w.Until(ctx, "", noEvents, func(ctx context.Context) (_ bool, _ string, err error) {
		out, err = w.Client.GitSource(ctx, name, client.ReadOptions{Consistent: true})
		if out.Status.Revision < revision {
			return false, "waiting for the Raft leader to fetch git source " + name, err
		}
		return out.Status.State != model.GitPending, fmt.Sprintf("applying commit %.12s", out.Status.Commit), err
	})
	return out, err
}
