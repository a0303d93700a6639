package raftstore

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

const (
	maxAuditEntries   = 10_000 // the oldest entries are dropped first
	maxAuditEntryText = 1 << 10
)

var auditEntriesTable = newTable("audit", func(d *model.AuditEntry) string { return eventKey(d.Index, d.Seq) })

// RecordAuditEntry appends to the audit log. Pass it to the same Apply call as the change it describes, so
// that both are committed or neither. The store sets Index, Seq and At.
type RecordAuditEntry struct {
	AuditEntry model.AuditEntry `json:"entry"`
}

func (c RecordAuditEntry) check() error {
	e := c.AuditEntry
	for _, text := range []string{e.Caller.Name, e.From, e.Request, e.Detail, e.Outcome} {
		if len(text) > maxAuditEntryText {
			return model.Errorf(model.CodeInvalid, "audit entry field exceeds %d bytes", maxAuditEntryText).At("entry")
		}
	}
	return nil
}

func (c RecordAuditEntry) apply(t *tx) error {
	next := c.AuditEntry
	t.seq++
	next.Index, next.Seq, next.At = t.index, t.seq, t.at
	t.put(auditEntriesTable, &next)
	t.trim(auditEntriesTable, t.derived.auditEntries-maxAuditEntries, "id_prefix", "")
	return nil
}

// AuditEntries returns up to limit of the newest audit entries, oldest first.
func (s *State) AuditEntries(limit int) []model.AuditEntry {
	found, err := s.txn.GetReverse(auditEntriesTable.name, "id_prefix", "")
	if err != nil {
		return nil
	}
	var auditEntries []model.AuditEntry
	for row := found.Next(); row != nil && len(auditEntries) < limit; row = found.Next() {
		auditEntries = append(auditEntries, *row.(*model.AuditEntry))
	}
	slices.Reverse(auditEntries)
	return auditEntries
}
