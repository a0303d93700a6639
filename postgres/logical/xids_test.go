package logical

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestEpochAfter(t *testing.T) {
	for xid, want := range map[uint64]uint32{750: 1, 1<<31 - 1: 1, 1<<32 - 1: 2, 1<<32 + 750: 2, 7<<32 + 3e9: 9} {
		if got := epochAfter(xid); got != want {
			t.Errorf("the epoch after %d is %d, want %d", xid, got, want)
		}
	}
}

// From overtakes To after the preparation of a cutover.
func TestCutoverRefusesEarlierXIDs(t *testing.T) {
	const takeXIDs = "do $$ begin for n in 1..2000 loop perform txid_current(); commit; end loop; end $$;"
	l := newLink(t, pgtest.Oldest(t), "postgres", "create table tick (id int primary key, seen txid_snapshot[])")
	l.copy(false)
	l.to.SQL(takeXIDs)
	if notes := strings.Join(l.rehearse().Notes, "; "); !strings.Contains(notes, "app/public.tick.seen") {
		t.Errorf("the notes are %q", notes)
	}

	cutover, err := l.PrepareCutover(t.Context(), CutoverOptions{Fenced: true, AscendingXIDs: true}, l.run)
	l.must(err)
	defer cutover.Close()
	l.from.SQL(takeXIDs + takeXIDs)
	if _, err := cutover.Finish(t.Context()); err == nil || !strings.Contains(err.Error(), "transaction-ids") {
		t.Errorf("got %v", err)
	}
}
