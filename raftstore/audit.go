package raftstore

import (
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

const (
	maxDeeds    = 10_000 // that are kept; the oldest go first
	maxDeedText = 1 << 10
)

var deedsTable = newTable("deeds", func(d *model.Deed) string { return eventKey(d.Index, d.Seq) })

// RecordDeed adds to the audit log. It stands in one unit with the change that it is about wherever that is one of the
// state, so that neither is there without the other. Index, Seq and At are given by the store.
type RecordDeed struct {
	Deed model.Deed `json:"deed"`
}

func (RecordDeed) kind() string { return "deed.record" }

func (c RecordDeed) check() error {
	for _, text := range []string{c.Deed.Who.Name, c.Deed.From, c.Deed.Did, c.Deed.Detail, c.Deed.Outcome} {
		if len(text) > maxDeedText {
			return model.Errorf(model.CodeInvalid, "a text of the audit log has at most %d bytes", maxDeedText).At("deed")
		}
	}
	return nil
}

func (c RecordDeed) apply(t *tx) error {
	next := c.Deed
	t.seq++
	next.Index, next.Seq, next.At = t.index, t.seq, t.at
	t.put(deedsTable, &next)
	if t.derived.deeds <= maxDeeds {
		return nil
	}
	for oldest := range rows[model.Deed](t.txn, deedsTable, "id_prefix", "") {
		t.drop(deedsTable, oldest)
		break
	}
	return nil
}

// Deeds are the newest entries of the audit log, at most limit, oldest first.
func (s *State) Deeds(limit int) []model.Deed {
	found, err := s.txn.GetReverse(deedsTable.name, "id_prefix", "")
	if err != nil {
		return nil
	}
	var deeds []model.Deed
	for row := found.Next(); row != nil && len(deeds) < limit; row = found.Next() {
		deeds = append(deeds, *row.(*model.Deed))
	}
	slices.Reverse(deeds)
	return deeds
}
