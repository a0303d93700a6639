package e2e

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
)

// feed is the logical consumer of the recovery test. It keeps its position when it reconnects.
type feed struct {
	*receiver
	replaced bool // the cluster's data has been replaced since the consumer started
}

func (r *recoveryRound) slot() (s api.SlotStatus) {
	if all, _ := tryJSON[[]api.SlotStatus]("cluster", "slot", "list", r.name); len(all) > 0 { // callers poll
		s = all[0]
	}
	return s
}

func isReported(s api.SlotStatus) bool { return s.Gap != "" || s.State == model.SlotInvalidated }

// startFeed replaces the consumer with one that is owed the rows from now on.
func (r *recoveryRound) startFeed() {
	if !r.Consumer {
		return
	}
	if r.feed.receiver != nil {
		r.feed.stop()
	}
	waitForResult(r.t, r.ledger.target(), "select count(confirmed_flush_lsn) from pg_replication_slots", "1")
	eventually(r.t, "the slot is recorded", func() (bool, string) {
		s := r.slot()
		return s.State == model.SlotUsable && s.Gap == "", toJSON(s)
	})
	r.ledger.with(func(*oracle.History) { r.ledger.acked = nil })
	r.feed = feed{receiver: startReceiver(r.t, debianBin, r.ledger.target(), "feed")}
}

// awaitProtection waits until a switchover would lose no slot.
func (r *recoveryRound) awaitProtection() {
	if r.Consumer {
		eventually(r.t, "the slot is protected", func() (bool, string) {
			s := r.slot()
			return s.State == model.SlotMissing || s.State == model.SlotInvalidated || s.ProtectedOn != nil, toJSON(s)
		})
	}
}

// checkFeed checks that the consumer gets every acknowledged row, including a new one, unless pgctl reports otherwise.
// Only a restore or a fault may lose the slot. The consumer then starts over.
func (r *recoveryRound) checkFeed() {
	if !r.Consumer || r.stopped || r.deleted {
		return
	}
	r.mustWrite()
	var owed []int
	var s api.SlotStatus
	r.ledger.with(func(*oracle.History) { owed = slices.Clone(r.ledger.acked) })
	eventually(r.t, "the consumer has every row, or its slot is reported", func() (bool, string) {
		seen := r.feed.rows("entry")
		missing := slices.DeleteFunc(slices.Clone(owed), func(n int) bool { return seen[n] })
		s = r.slot()
		return len(missing) == 0 || isReported(s), fmt.Sprintf("SILENT GAP of rows %v; %s", missing, toJSON(s))
	})
	if !isReported(s) {
		r.logf("the consumer has all %d rows", len(owed))
		return
	}
	if r.logf("the consumer starts over: %s", toJSON(s)); s.Gap != "" && !r.disturbed && !r.feed.replaced {
		r.t.Error("SLOT LOST by planned work")
	}
	r.feed.stop()
	r.sql(oracle.Change{}, "select pg_drop_replication_slot('feed') from pg_replication_slots where slot_name = 'feed'")
	eventually(r.t, "the slot is forgotten", func() (bool, string) {
		out, _ := runCLI("", "cluster", "slot", "forget", r.name, "feed") // dropping it may have done that
		return !isReported(r.slot()), out
	})
	r.startFeed()
}
