package scenario

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgctl/pgctl/lab/hosts"
)

// What keeps standbys from having, or from having replayed, what the leader wrote.

// patientReplay lets replay wait for queries for as long as they take.
const patientReplay = "{max_standby_streaming_delay: -1}"

// replayBlocked lets reports on both standbys hold up replay by a lock, for as long as the leader writes so many
// MB, and then takes the leader.
func replayBlocked(megabytes int) fault {
	return func(ctx context.Context, r *run) error {
		for _, m := range r.before.standbys() {
			if err := r.occupy(ctx, m, "select count(*) from pgctl_writer"); err != nil {
				return err
			}
		}
		work := []string{"begin; lock table pgctl_writer in access exclusive mode; commit", "create table if not exists backlog (id int, fill text)"}
		for range megabytes / 64 {
			work = append(work, "truncate backlog", "insert into backlog select g, repeat(md5(g::text), 32) from generate_series(1, 60000) g")
		}
		if _, err := r.sql(ctx, r.before.leader, work...); err != nil {
			return err
		}
		for _, m := range r.before.standbys() {
			var behind string
			if err := r.eventually(ctx, m.name+" cannot replay", func(ctx context.Context) (err error) {
				behind, err = r.sql(ctx, m, "select pg_size_pretty(pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn()) from pg_stat_activity "+
					"where backend_type = 'startup' and wait_event_type = 'Lock'")
				if err == nil && behind == "" {
					err = errors.New("nothing holds up its replay")
				}
				return err
			}); err != nil {
				return err
			}
			r.say("%s has %s left to replay", m.name, behind)
		}
		return leaderLost(ctx, r)
	}
}

// slotLost takes a standby away until the leader has let go of the log that it needs: it has to be copied anew.
func slotLost(ctx context.Context, r *run) error {
	away := r.before.standbys()[0]
	if err := r.lose(ctx, away.host); err != nil {
		return err
	}
	if err := r.more(ctx); err != nil {
		return err
	}
	for range 288 { // segments of 4 MB: more than an eighth of the disk
		if _, err := r.sql(ctx, r.before.leader, "select pg_logical_emit_message(true, 'lab', '')", "select pg_switch_wal()"); err != nil {
			return err
		}
	}
	if _, err := r.sql(ctx, r.before.leader, "checkpoint"); err != nil { // which removes them
		return err
	}
	if err := errors.Join(r.power(ctx, away.host), r.well(ctx)); err != nil {
		return err
	}
	now, err := r.look(ctx)
	if err != nil {
		return err
	}
	for _, m := range now.members {
		if m.incarnation == away.incarnation {
			return fmt.Errorf("%s went on with its old data", m.name)
		}
	}
	return r.happened(ctx, "data.refused", away.name+" cannot go on with the data of its life "+string(away.incarnation))
}

// commitsCancelled ends the waiting of commits on a leader that is cut off, and then takes the leader. They
// succeed with a warning, and a failover loses them: that is the documented exception.
func commitsCancelled(ctx context.Context, r *run) error {
	const enough = 20
	others := append(r.standbyHosts(), r.servers()...)
	if err := r.Lab.Cut(ctx, r.leaderHost(), others, hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	err := r.eventually(ctx, "commits succeed with a warning", func(ctx context.Context) error {
		_, err := r.sql(ctx, r.before.leader, "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
		if n := r.client.Report().Warned; err == nil && n < enough {
			err = fmt.Errorf("%d did", n)
		}
		return err
	})
	if err != nil {
		return err
	}
	return leaderLost(ctx, r)
}
