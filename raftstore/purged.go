package raftstore

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Purged is a tombstone that allows hosts to remove a cluster's data. It names a PostgreSQL system identifier, so it
// matches neither a later cluster of the same name nor one that is merely missing from the store, as after a restore.
// A clone that was never initialized has no identifier, and leaves a tombstone for each incarnation instead.
type Purged struct {
	SystemID    string            `json:"systemID"`
	Incarnation model.Incarnation `json:"incarnation,omitempty"`
	Cluster     string            `json:"cluster"`
	At          time.Time         `json:"at"`
}

// purgedTable is never trimmed: its rows are small, and a host may return after any length of time.
var purgedTable = newTable("purged", (*Purged).key)

// key includes the name, because clones share the system identifier of their source.
func (p *Purged) key() string {
	return p.SystemID + "\x00" + string(p.Incarnation) + "\x00" + p.Cluster
}

func (t *tx) markPurged(c *model.Cluster) {
	if l := find[model.Leadership](t, leadershipsTable, c.Name); l != nil && l.SystemID != "" {
		t.put(purgedTable, &Purged{SystemID: l.SystemID, Cluster: c.Name, At: t.at})
	} else if c.Origin != nil {
		for _, i := range t.instancesOf(c.Name) {
			t.put(purgedTable, &Purged{Incarnation: i.Incarnation, Cluster: c.Name, At: t.at})
		}
	}
	for _, g := range c.Replaced {
		t.put(purgedTable, &Purged{SystemID: g.Leadership.SystemID, Cluster: c.Name, At: t.at})
	}
}

// IsPurged reports whether an incarnation's data, which has the given system identifier, may be removed: it has a
// tombstone, and no current cluster of that name uses or keeps it.
func (s *State) IsPurged(cluster, systemID string, incarnation model.Incarnation) bool {
	marked := func(p Purged) bool {
		_, found := value[Purged](s.txn, purgedTable, p.key())
		return found
	}
	c, _ := s.Cluster(cluster)
	l, _ := s.Leadership(cluster)
	kept := slices.ContainsFunc(c.Replaced, func(g model.Generation) bool { return g.Leadership.SystemID == systemID })
	return marked(Purged{Incarnation: incarnation, Cluster: cluster}) ||
		marked(Purged{SystemID: systemID, Cluster: cluster}) && l.SystemID != systemID && !kept
}
