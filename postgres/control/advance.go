package control

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/system/process"
)

// ackGracePeriod is how long Advance waits for the standbys to acknowledge the WAL that was in flight.
const ackGracePeriod = 20 * time.Millisecond

// advanceSQL is observeSQL without what needs the list of sessions. Any function that reads that first copies the text
// of every session's query.
const advanceSQL = `select json_build_object(` + positionsSQL + `,
	'senders', (select coalesce(json_agg(x), '[]') from (select ` + senderProgressSQL + `
		from pg_stat_get_wal_senders() w) x))::text`

// Advance is like Observe for an instance that was last observed as last, but its cost does not depend on the
// application. It returns false if more than the WAL positions may have changed, a commit may be waiting, or the query
// has failed. Sessions is only an upper bound: the number of processes.
func (i *Instance) Advance(ctx context.Context, last *Observation) (Observation, bool) {
	if last.State != Running || len(last.WaitingCommits) > 0 || (last.InRecovery && last.Receiver == nil) {
		return Observation{}, false
	}

	o, ok := i.advance(ctx, last)
	flush := func(s Sender) model.LSN { return s.Flush }
	end := o.End.LSN
	if ok && !o.acknowledges(end, flush) && clock.Sleep(ctx, ackGracePeriod) == nil {
		o, ok = i.advance(ctx, last)
	}

	// A commit with remote_apply waits for replay, which standbys otherwise report only once a second.
	replay := func(s Sender) model.LSN { return s.Replay }
	return o, ok && o.acknowledges(end, flush) && o.acknowledges(last.End.LSN, replay)
}

func (i *Instance) advance(ctx context.Context, last *Observation) (Observation, bool) {
	o, err := i.observe(ctx, session.Statement{Name: "pgctl_advance", SQL: advanceSQL})
	sameRole := o.PID == last.PID && o.InRecovery == last.InRecovery && o.ConfigLoadTime == last.ConfigLoadTime
	sameReceiver := !o.InRecovery || (o.Receiver != nil && o.Receiver.PID == last.Receiver.PID)
	if err != nil || o.State != Running || !sameRole || !sameReceiver || len(o.Senders) != len(last.Senders) {
		return o, false
	}

	for n := range o.Senders {
		s := &o.Senders[n]
		at := slices.IndexFunc(last.Senders, func(known Sender) bool {
			return known.PID == s.PID && known.State == s.State && known.Priority == s.Priority && known.Slot == s.Slot
		})
		if at < 0 {
			return o, false
		}

		known := last.Senders[at]
		s.Started = known.Started
		s.Role = known.Role
		s.Name = known.Name
		s.Address = known.Address
	}

	o.Sessions = len(process.ChildPIDs(o.PID))
	return o, true
}

// acknowledges reports whether enough synchronous standbys have reached lsn to release the commits before it.
func (o *Observation) acknowledges(lsn model.LSN, position func(Sender) model.LSN) bool {
	missing := config.RequiredAcks(o.SyncNames)
	for _, s := range o.Senders {
		if s.Priority > 0 && s.State == "streaming" && position(s) >= lsn {
			missing--
		}
	}
	return o.InRecovery || missing <= 0
}
