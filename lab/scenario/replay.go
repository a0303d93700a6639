package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// unlimitedReplayDelay lets standby queries block WAL replay indefinitely.
const unlimitedReplayDelay = "{max_standby_streaming_delay: -1}"

// blockReplay blocks WAL replay on both standbys with a lock conflict, writes the given amount of WAL and
// then powers off the primary.
func blockReplay(megabytes int) fault {
	return func(ctx context.Context, r *run) error {
		for _, m := range r.before.standbys() {
			if err := r.holdTransaction(ctx, m, "select count(*) from pgctl_writer"); err != nil {
				return err
			}
		}

		work := []string{
			"begin; lock table pgctl_writer in access exclusive mode; commit",
			"create table if not exists backlog (id int, fill text)",
		}
		for range megabytes / 64 {
			work = append(work, "truncate backlog",
				"insert into backlog select g, repeat(md5(g::text), 32) from generate_series(1, 60000) g")
		}
		if _, err := r.sql(ctx, r.before.primary, work...); err != nil {
			return err
		}

		for _, m := range r.before.standbys() {
			var behind string
			if err := r.poll(ctx, m.name+" to stop replaying", func(ctx context.Context) (err error) {
				behind, err = r.sql(ctx, m,
					"select pg_size_pretty(pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn()) "+
						"from pg_stat_activity where backend_type = 'startup' and wait_event_type = 'Lock'")
				if err == nil && behind == "" {
					err = errors.New("the startup process is not waiting for a lock")
				}
				return err
			}); err != nil {
				return err
			}
			r.logf("%s has %s left to replay", m.name, behind)
		}

		return losePrimary(ctx, r)
	}
}

// invalidateSlot keeps a standby powered off until the primary has removed WAL that it needs, and runs then once
// the cluster is healthy again.
func invalidateSlot(then fault) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.powerOff(ctx, r.victim.host); err != nil {
			return err
		}
		if err := r.waitForWrites(ctx); err != nil {
			return err
		}

		for range 288 { // 4 MB segments; exceeds max_slot_wal_keep_size, 1/8 of the disk
			const emit = "select pg_logical_emit_message(true, 'lab', '')"
			if _, err := r.sql(ctx, r.before.primary, emit, "select pg_switch_wal()"); err != nil {
				return err
			}
		}
		if _, err := r.sql(ctx, r.before.primary, "checkpoint"); err != nil { // removes the segments
			return err
		}

		if err := errors.Join(r.powerOn(ctx, r.victim.host), r.WaitHealthy(ctx)); err != nil {
			return err
		}
		return then(ctx, r)
	}
}

func expectCatchUpFromArchive(ctx context.Context, r *run) error {
	now, err := r.observe(ctx)
	if err == nil && !slices.ContainsFunc(now.members, r.isVictim) {
		return fmt.Errorf("%s was reinitialized, although the archive has its WAL", r.victim.name)
	}
	return err
}

func expectReinitialization(ctx context.Context, r *run) error {
	now, err := r.observe(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(now.members, r.isVictim) {
		return fmt.Errorf("%s was not reinitialized", r.victim.name)
	}
	return r.waitForEvent(ctx, model.EventDataRefused,
		r.victim.name+" cannot use the data directory of incarnation "+string(r.victim.incarnation))
}

func (r *run) isVictim(m member) bool { return m.incarnation == r.victim.incarnation }

// cancelCommits cancels the synchronous replication wait of commits on a partitioned primary, then powers it
// off. Such commits succeed with a warning and are lost in the failover, which is the documented exception to
// durability.
func cancelCommits(ctx context.Context, r *run) error {
	const enough = 20
	if err := r.Lab.Cut(ctx, r.primaryHost(), r.Lab.Hosts(), hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}

	err := r.poll(ctx, "commits to succeed with a warning", func(ctx context.Context) error {
		_, err := r.sql(ctx, r.before.primary,
			"select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
		if n := r.client.Report().Warned; err == nil && n < enough {
			err = fmt.Errorf("only %d warnings", n)
		}
		return err
	})
	if err != nil {
		return err
	}

	return losePrimary(ctx, r)
}
