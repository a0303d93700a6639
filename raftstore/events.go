package raftstore

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// Limits of the event log. The oldest events are dropped first.
const (
	maxEvents        = 10_000
	maxClusterEvents = 1_000
	maxEventText     = 8 << 10 // bytes of a message
)

var eventsTable = newTable("events",
	func(e *model.Event) string { return eventKey(e.Index, e.Seq) },
	index[model.Event]{"cluster", func(e *model.Event) string {
		if e.Cluster == "" {
			return ""
		}
		return e.Cluster + "\x00" + eventKey(e.Index, e.Seq)
	}})

// RecordEvents appends to the event log. The store sets Index and Seq, and At if it is zero.
type RecordEvents struct {
	Events []model.Event `json:"events"`
}

// Eventf returns the command that records one event about a cluster, or about the installation if cluster is empty.
func Eventf(cluster string, severity model.Severity, kind, format string, args ...any) Command {
	e := model.Event{Severity: severity, Cluster: cluster, Kind: kind, Message: fmt.Sprintf(format, args...)}
	return RecordEvents{[]model.Event{e}}
}

func (c RecordEvents) check() error {
	for _, e := range c.Events {
		if e.Cluster != "" {
			if err := checkName("cluster", e.Cluster, maxClusterName); err != nil {
				return err
			}
		}
		if e.Kind == "" || len(e.Kind) > maxHostName || len(e.Message) > maxEventText {
			return model.Errorf(model.CodeInvalid, "an event needs a kind of 1 to %d bytes and a message of at most %d",
				maxHostName, maxEventText).At("events")
		}
	}
	return nil
}

// leftoverKinds are the events about data that remains on a host after its instance was unassigned.
var leftoverKinds = []string{"instance.unassigned", "instance.stopped", "data.removed"}

func (c RecordEvents) allowedFor(state *State, host string) bool {
	hosted := map[string]bool{"": true}
	for i := range state.InstancesOf(host) {
		hosted[i.Cluster] = true
	}
	return !slices.ContainsFunc(c.Events, func(e model.Event) bool {
		return e.Host != host || !hosted[e.Cluster] && !slices.Contains(leftoverKinds, e.Kind)
	})
}

func (c RecordEvents) apply(t *tx) error {
	for _, e := range c.Events {
		t.seq++
		e.Index, e.Seq = t.index, t.seq
		if e.At.IsZero() {
			e.At = t.at
		}
		t.put(eventsTable, &e)
		t.touch(EventsTopic)
		if e.Cluster != "" {
			t.touch(ClusterTopic(e.Cluster))
			t.trim(eventsTable, t.derived.events[e.Cluster]-maxClusterEvents, "cluster_prefix", e.Cluster+"\x00")
		}
		t.trim(eventsTable, t.derived.totalEvents-maxEvents, "id_prefix", "")
	}
	return nil
}
