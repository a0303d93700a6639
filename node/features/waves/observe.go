package waves

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	// usualTime is how far before a wave, and around the same time on the day before, the usual minutes lie.
	usualTime = time.Hour
	day       = 24 * time.Hour
	// maxUnchanged is how many clusters a wave is compared with.
	maxUnchanged = 10
	// returnTime is how long applications get to return after a switchover.
	returnTime = time.Minute
)

// Applications tells what the clients of clusters do. A client.Client is one.
type Applications interface {
	Load(ctx context.Context, cluster string, query url.Values) (pgview.Load, error)
	Clients(ctx context.Context, cluster string) (api.Clients, error)
}

// examine judges the current wave by its applications. It fails if the history of a changed cluster cannot be read,
// until that holds the wave up.
func (r *runner) examine(
	ctx context.Context, state *fsm.State, rollout *model.FleetRollout, now time.Time,
) (evidence []model.Evidence, tested bool, _ error) {
	w := &rollout.Waves[rollout.Current()]
	changed := map[string]observation{}
	for _, name := range slices.Sorted(maps.Keys(w.Changed)) {
		if c, _ := state.Cluster(name); !isRunning(&c) || slices.Contains(w.Excused, name) {
			continue
		}

		o, err := r.observe(ctx, name, w.Began, w.Changed[name], now)
		switch {
		case err == nil:
		case slices.Contains(w.Unhealthy, name):
			continue
		case len(w.Awaited()) == 0 && now.Sub(w.WatchedUntil()) > examineInterval && ctx.Err() == nil:
			return []model.Evidence{{Cluster: name, Message: "its history cannot be read: " + model.Message(err)}}, false, nil
		default:
			return nil, false, err
		}
		changed[name] = o
		evidence = append(evidence, r.missingClients(ctx, name, w.Began, now)...)
	}

	found, tested := judge(changed, nil)
	if len(found) > 0 {
		found, _ = judge(changed, r.observeUnchanged(ctx, state, rollout, now))
	}
	return append(evidence, found...), tested, nil
}

// observeUnchanged returns some clusters that the rollout has not reached, or never will.
func (r *runner) observeUnchanged(
	ctx context.Context, state *fsm.State, rollout *model.FleetRollout, now time.Time,
) (all []observation) {
	current := rollout.Current()
	began := rollout.Waves[current].Began
	for c := range state.Clusters() {
		if at := rollout.WaveOf(c.Name); (at >= 0 && at <= current) || !isRunning(&c) || len(all) == maxUnchanged {
			continue
		}
		if o, err := r.observe(ctx, c.Name, began, began, now); err == nil { // without it, the rollout rather halts
			all = append(all, o)
		}
	}
	return all
}

func isRunning(c *model.Cluster) bool { return c.Spec.Instances > 0 && c.Deleted == nil }

// observe leaves out the time from began to changed, which has the rollout's own restarts.
func (r *runner) observe(
	ctx context.Context, cluster string, began, changed, now time.Time,
) (o observation, err error) {
	before, err := r.minutes(ctx, cluster, began.Add(-usualTime), began)
	if err != nil {
		return o, err
	}
	yesterday, err := r.minutes(ctx, cluster, now.Add(-day-usualTime/2), now.Add(-day+usualTime/2))
	if err != nil {
		return o, err
	}
	o.usual = append(before, yesterday...)

	if from := now.Add(-usualTime); changed.Before(from) { // a longer range would have longer steps
		changed = from
	}
	o.after, err = r.minutes(ctx, cluster, changed, now)
	return o, err
}

// minutes returns those that lie completely within a range, and have been measured.
func (r *runner) minutes(ctx context.Context, cluster string, from, to time.Time) (all []minute, _ error) {
	if to.Sub(from) < time.Minute {
		return nil, nil
	}

	query := url.Values{"from": {from.UTC().Format(time.RFC3339)}, "to": {to.UTC().Format(time.RFC3339)}}
	load, err := r.Applications.Load(ctx, cluster, query)
	for _, p := range load.Points {
		end := p.Time.Add(time.Duration(load.StepMs) * time.Millisecond)
		if p.Time.Before(from) || end.After(to) || p.Transactions == nil || p.Rollbacks == nil || p.EndedSessions == nil {
			continue
		}
		all = append(all, minute{
			commits: 60 * max(*p.Transactions-*p.Rollbacks, 0), rollbacks: 60 * *p.Rollbacks, ended: 60 * *p.EndedSessions,
		})
	}
	return all, err
}

// missingClients returns evidence if applications have not returned after a switchover in the wave.
func (r *runner) missingClients(ctx context.Context, cluster string, began, now time.Time) []model.Evidence {
	clients, _ := r.Applications.Clients(ctx, cluster) // a cluster whose hosts do not answer is unhealthy
	f := clients.Failover
	if len(f.Missing()) == 0 || f.Opened.Before(began) || now.Sub(f.Opened) < returnTime {
		return nil
	}

	var names []string
	for _, a := range f.Missing() {
		names = append(names, a.Describe())
	}
	return []model.Evidence{{Cluster: cluster, Message: "these have not returned: " + strings.Join(names, ", ")}}
}
