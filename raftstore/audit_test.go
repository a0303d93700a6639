package raftstore

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/model"
)

// TestAuditIsBounded: the newest entries stay, and an entry is there only with its change.
func TestAuditIsBounded(t *testing.T) {
	m := newMachine(t)
	deed := func(did string) RecordDeed { return RecordDeed{Deed: model.Deed{Did: did, Outcome: "done"}} }
	m.fails(model.CodeNotFound, "", DeleteCluster{Name: "shop"}, deed("a lie"))
	if m.state().Deeds(10) != nil {
		t.Error("an entry is there without its change")
	}
	m.fails(model.CodeInvalid, "deed", deed(strings.Repeat("x", maxDeedText+1)))
	m.must(deed("first"))
	many := make([]Command, 1000)
	for i := range many {
		many[i] = deed("more")
	}
	for range maxDeeds / len(many) {
		m.must(many...)
	}
	m.must(deed("last"))
	all := m.state().Deeds(maxDeeds * 2)
	if len(all) != maxDeeds || all[0].Did != "more" || all[maxDeeds-1].Did != "last" || !all[0].At.Equal(testTime) {
		t.Errorf("%d entries, from %+v to %+v", len(all), all[0], all[len(all)-1])
	}
}
