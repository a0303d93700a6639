package raftstore

import "time"

// Purged is a tombstone that allows hosts to remove a cluster's data. It is keyed by PostgreSQL system
// identifier, so it matches neither a later cluster of the same name nor one that is merely missing from the
// store, as after a restore.
type Purged struct {
	SystemID string    `json:"systemID"`
	Cluster  string    `json:"cluster"`
	At       time.Time `json:"at"`
}

// purgedTable is never trimmed: its rows are small, and a host may return after any length of time.
var purgedTable = newTable("purged", func(p *Purged) string { return p.SystemID })

// IsPurged reports whether the data with the given system identifier may be removed: it has a tombstone and
// is not in use by a current cluster of that name.
func (s *State) IsPurged(cluster, systemID string) bool {
	p, purged := value[Purged](s.txn, purgedTable, systemID)
	l, exists := s.Leadership(cluster)
	return systemID != "" && purged && p.Cluster == cluster && !(exists && l.SystemID == systemID)
}
