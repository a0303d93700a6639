package raftstore

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Purged is a tombstone that allows hosts to remove a cluster's data. It names a PostgreSQL system identifier, so it
// matches neither a later cluster of the same name nor one that is merely missing from the store, as after a restore.
// A clone that was never initialized has no identifier, and leaves a tombstone for each incarnation instead.
// So does the copy of a canceled move.
type Purged struct {
	SystemID    string            `json:"systemID"`
	Incarnation model.Incarnation `json:"incarnation,omitempty"`
	Cluster     string            `json:"cluster"`
	At          time.Time         `json:"at"`

	// These are set if the cluster had an OS user of its own.
	OSUser model.OSUser `json:"osUser,omitempty"`
	Team   string       `json:"team,omitempty"`
}

// purgedTable is never trimmed: its rows are small, and a host may return after any length of time.
var purgedTable = newTable("purged", (*Purged).key)

// key includes the name, because clones share the system identifier of their source.
func (p *Purged) key() string {
	return p.SystemID + "\x00" + string(p.Incarnation) + "\x00" + p.Cluster
}

func (t *tx) markPurged(c *model.Cluster) {
	mark := func(p Purged) {
		if p.Cluster, p.At = c.Name, t.at; c.OSUser != 0 {
			p.OSUser, p.Team = c.OSUser, c.Team
		}
		t.put(purgedTable, &p)
	}
	if l := find[model.Leadership](t, leadershipsTable, c.Name); l != nil && l.SystemID != "" {
		mark(Purged{SystemID: l.SystemID})
	} else if c.Origin != nil || len(c.Replaced) > 0 {
		for _, i := range t.instancesOf(c.Name) {
			mark(Purged{Incarnation: i.Incarnation})
		}
	}
	for _, g := range c.Replaced {
		if g.Leadership.SystemID != "" {
			mark(Purged{SystemID: g.Leadership.SystemID})
			continue
		}
		for _, i := range g.Instances { // of an upgrade that failed
			mark(Purged{Incarnation: i.Incarnation})
		}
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
