package raftstore

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// The audit log keeps the newest entries, and an entry is committed only together with its change.
func TestAuditIsBounded(t *testing.T) {
	m := newTestFSM(t)
	auditEntry := func(request string) RecordAuditEntry {
		return RecordAuditEntry{AuditEntry: model.AuditEntry{Request: request, Outcome: "done"}}
	}
	m.fails(model.CodeNotFound, "", DeleteCluster{Name: "shop"}, auditEntry("a lie"))
	if m.state().AuditEntries(10) != nil {
		t.Error("audit entry was recorded for a failed change")
	}
	m.fails(model.CodeInvalid, "entry", auditEntry(strings.Repeat("x", maxAuditEntryText+1)))
	m.must(auditEntry("first"))
	many := make([]Command, 1000)
	for i := range many {
		many[i] = auditEntry("more")
	}
	for range maxAuditEntries / len(many) {
		m.must(many...)
	}
	m.must(auditEntry("last"))
	all := m.state().AuditEntries(maxAuditEntries * 2)
	if len(all) != maxAuditEntries || all[0].Request != "more" || all[maxAuditEntries-1].Request != "last" ||
		!all[0].At.Equal(testTime) {
		t.Errorf("%d entries, from %+v to %+v", len(all), all[0], all[len(all)-1])
	}
}
