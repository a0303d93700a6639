package top

import (
	"context"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// A Target is what to display.
type Target struct {
	Instance  string
	Instances []string // all of the cluster
	At        string   // as for client.Client.Sample
	PrimaryOf string   // the cluster whose primary the live display follows, or empty
	PoolersOf string   // the cluster, if it has poolers
}

// Resolve finds the instance with the given name, or the primary of the cluster with that name. at is empty, a
// duration before now, an RFC 3339 time or a local time. If it is set, the primary is the one of that time. It fails
// with model.CodeInvalid if at is malformed, with model.CodeNotFound if the name or the primary is unknown, and
// otherwise like [client.Client.Resolve].
func Resolve(ctx context.Context, c *client.Client, name, at string) (Target, error) {
	when, at, err := parseAt(at, time.Now())
	if err != nil {
		return Target{}, err
	}

	cluster, err := c.Resolve(ctx, name)
	if err != nil {
		return Target{}, err
	}

	target := Target{Instance: cluster.Instance, At: at}
	if target.Instance == "" {
		target.PrimaryOf = cluster.Cluster.Name
	}
	if cluster.Cluster.Spec.Pooler.Enabled() {
		target.PoolersOf = cluster.Cluster.Name
	}
	primary := primaryAt(cluster.Leadership, when)
	for _, i := range cluster.Instances {
		target.Instances = append(target.Instances, i.Name)
		if target.Instance == "" && i.Incarnation == primary {
			target.Instance = i.Name
		}
	}

	if target.Instance == "" {
		return Target{}, model.Errorf(model.CodeNotFound, "cannot tell which instance of %s is or was the primary", name).
			WithHint("name one of its instances: %s", strings.Join(target.Instances, ", "))
	}
	return target, nil
}

// primaryAt returns the last incarnation that was promoted before t. The zero time means now.
func primaryAt(l *model.Leadership, t time.Time) (primary model.Incarnation) {
	if l == nil {
		return ""
	}
	for _, record := range l.History {
		if record.State == model.TimelineSteady && (primary == "" || t.IsZero() || !record.At.After(t)) {
			primary = record.Primary
		}
	}
	if primary == "" || (t.IsZero() && l.Primary != "") {
		return l.Primary
	}
	return primary
}

// parseAt returns the time that text means, and its form for the API. Both are zero for an empty text.
func parseAt(text string, now time.Time) (time.Time, string, error) {
	parameter, err := model.PastTimeParameter(text, "at", now)
	if err != nil || text == "" {
		return time.Time{}, "", err
	}
	when, err := model.ParsePastTime(text, "at", now)
	return when, parameter, err
}
