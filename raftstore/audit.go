package raftstore

import (
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

const (
	maxAuditEntries   = 10_000 // that are kept; the oldest go first
	maxAuditEntryText = 1 << 10
)

var auditEntriesTable = newTable("deeds", func(d *model.AuditEntry) string { return eventKey(d.Index, d.Seq) })

// RecordAuditEntry adds to the audit log. It stands in one unit with the change that it is about wherever that is one of the
// state, so that neither is there without the other. Index, Seq and At are given by the store.
type RecordAuditEntry struct {
	AuditEntry model.AuditEntry `json:"deed"`
}

func (RecordAuditEntry) kind() string { return "deed.record" }

func (c RecordAuditEntry) check() error {
	for _, text := range []string{c.AuditEntry.Caller.Name, c.AuditEntry.From, c.AuditEntry.Request, c.AuditEntry.Detail, c.AuditEntry.Outcome} {
		if len(text) > maxAuditEntryText {
			return model.Errorf(model.CodeInvalid, "a text of the audit log has at most %d bytes", maxAuditEntryText).At("deed")
		}
	}
	return nil
}

func (c RecordAuditEntry) apply(t *tx) error {
	next := c.AuditEntry
	t.seq++
	next.Index, next.Seq, next.At = t.index, t.seq, t.at
	t.put(auditEntriesTable, &next)
	if t.derived.auditEntries <= maxAuditEntries {
		return nil
	}
	for oldest := range rows[model.AuditEntry](t.txn, auditEntriesTable, "id_prefix", "") {
		t.drop(auditEntriesTable, oldest)
		break
	}
	return nil
}

// AuditEntries are the newest entries of the audit log, at most limit, oldest first.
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
