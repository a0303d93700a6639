package wait

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// AllHealthy is like Healthy for several clusters at once. after has the store index for each cluster's name. It
// reports every change in a cluster's state, how many clusters are done, and the events that are warnings or errors.
// A cluster that cannot become healthy does not end the wait for the others; the first such error is returned.
func (w Waiter) AllHealthy(ctx context.Context, after map[string]uint64) error {
	names := slices.Sorted(maps.Keys(after))
	switch len(names) {
	case 0:
		return nil
	case 1:
		return w.Healthy(ctx, names[0], after[names[0]])
	}
	w.interval = time.Second // the response covers the whole installation
	w.hide = func(e model.Event) bool {
		index, awaited := after[e.Cluster]
		return !awaited || e.Index <= index || e.Severity == model.SeverityInfo
	}
	g := &group{waiter: w, after: after, pending: names, shown: map[string]string{}, began: time.Now()}
	err := w.Until(ctx, "", slices.Min(slices.Collect(maps.Values(after))), g.poll)
	return cmp.Or(append(g.failures, err)...)
}

// group is the state of AllHealthy.
type group struct {
	waiter   Waiter
	after    map[string]uint64
	began    time.Time
	pending  []string          // sorted
	shown    map[string]string // last reported state, by cluster
	failures []error
}

func (g *group) poll(ctx context.Context) (done bool, state string, err error) {
	all, err := g.waiter.Client.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return false, "", err
	}
	slices.SortFunc(all.Clusters, func(a, b api.ClusterStatus) int { return strings.Compare(a.Name, b.Name) })
	for _, c := range all.Clusters {
		at, pending := slices.BinarySearch(g.pending, c.Name)
		if !pending || all.Index < g.after[c.Name] {
			continue
		}
		if err := requireHeartbeats(c, g.began); err != nil {
			return false, "", err
		}
		g.show(c)
		if over, err := outcome(c); over && !c.NoHeartbeats {
			g.pending = slices.Delete(g.pending, at, at+1)
			if err != nil {
				g.failures = append(g.failures, err)
			}
		}
	}
	state = fmt.Sprintf("%d of %d clusters are ready", len(g.after)-len(g.pending)-len(g.failures), len(g.after))
	if len(g.pending) == 0 {
		g.waiter.Progress("%s", state)
		return true, "", nil
	}
	return false, state + "; waiting for " + strings.Join(g.pending, ", "), nil
}

// show reports the state of a cluster if it has changed.
func (g *group) show(c api.ClusterStatus) {
	text := describe(c)
	if g.shown[c.Name] == text {
		return // the reason alone changes with every step of a queue or copy
	}
	g.shown[c.Name] = text
	if len(c.Problems) > 0 && c.Problems[0].Reason != "" {
		text += ": " + c.Problems[0].Reason
	}
	g.waiter.Progress("%s  %s: %s", time.Now().Format("15:04:05"), c.Name, text)
}
