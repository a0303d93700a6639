package member

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/systemd"
)

// headStart is how long the standbys of a failed adoption wait for the primary to run again.
const headStart = 20 * time.Second

const (
	hasAgentRoleSQL = "select exists (select from pg_roles where rolname = '" + config.AgentRole + "')"
	// hadRolesSQL is not affected by createRoles, which sets no password.
	hadRolesSQL = "select exists (select from pg_authid where rolname = '" + config.ReplicationRole +
		"' and rolpassword is not null)"
)

// prepare records the way back, and creates pgctl's roles.
func (j *job) prepare(ctx context.Context) (err error) {
	j.record = record{Parameters: j.Cluster.Spec.Parameters, Active: activeUnits(ctx, j.self.OtherUnits)}
	j.record.Dependents = systemd.StoppedWith(ctx, j.units()...)
	if j.change.Scope != "" {
		j.record.Patroni, err = j.User.FindPatroni(j.self.DataDir)
	} else {
		j.record.Arguments, err = j.postmasterArguments()
	}
	if err := errors.Join(err, j.readConfiguration()); err != nil {
		return err
	}

	return j.withSession(ctx, func(conn *pgx.Conn) error {
		if err := conn.QueryRow(ctx, hadRolesSQL).Scan(&j.record.HadRoles); err != nil {
			return err
		}
		if err := j.save(); err != nil {
			return err
		}
		if err := j.checkRole(ctx, conn); err != nil || !j.isPrimary {
			return err
		}
		return createRoles(ctx, conn)
	})
}

// createRoles leaves only the password to the primary's agent, whose repairs would otherwise lengthen the outage. The
// first round creates the roles, and the second grants their privileges.
func createRoles(ctx context.Context, conn *pgx.Conn) error {
	for range 2 {
		repairs, err := roles.CheckInternal(ctx, conn, "")
		if err != nil {
			return err
		}

		for _, repair := range repairs {
			if repair.SetsPassword {
				continue
			}
			if _, err := conn.Exec(ctx, repair.SQL); err != nil {
				return err
			}
		}
	}
	return nil
}

// readConfiguration reads the files that pgctl overwrites, and those that a new copy would get from another member.
func (j *job) readConfiguration() error {
	paths := []string{j.self.ConfigFile}
	for _, pattern := range []string{"*.conf", "*.conf.backup", "*.crt", "*.key", "patroni.dynamic.json"} {
		found, err := j.files().Glob(filepath.Join(j.self.DataDir, pattern))
		if err != nil {
			return err
		}
		paths = append(paths, found...)
	}

	j.record.Files = map[string][]byte{}
	for _, path := range paths {
		text, err := j.files().ReadFile(path)
		if err != nil {
			return err
		}
		j.record.Files[path] = text
	}
	return nil
}

// checkRole fails if there has been a failover since the plan, or if a standby does not stream.
func (j *job) checkRole(ctx context.Context, conn *pgx.Conn) error {
	const sql = `select pg_is_in_recovery(), (pg_control_system()).system_identifier::text,
		case when pg_is_in_recovery()
		then (select coalesce(max(received_tli), 0) from pg_stat_wal_receiver where status = 'streaming')
		else ` + wal.TimelineSQL + ` end`
	var isStandby bool
	var systemID string
	var timeline model.Timeline
	if err := conn.QueryRow(ctx, sql).Scan(&isStandby, &systemID, &timeline); err != nil {
		return err
	}

	switch owner := j.Cluster.Status.FormerOwner; {
	case systemID != owner.SystemID:
		return fmt.Errorf("%s has the system identifier %s, not %s", j.self.DataDir, systemID, owner.SystemID)
	case isStandby == j.isPrimary, timeline != 0 && timeline != owner.Timeline:
		return errors.New("the primary has changed since the plan")
	case timeline == 0:
		return errors.New("the standby is not streaming")
	}
	return nil
}

// pause asks each member itself, because patronictl pause --wait also succeeds if one has not noticed.
func (j *job) pause(ctx context.Context) error {
	if j.record.Patroni == nil {
		return nil
	}
	if j.isPrimary {
		if err := j.setPaused(ctx, true); err != nil {
			return err
		}
	}
	return await(ctx, "Patroni to pause", func() error { return j.checkPaused(ctx, true) })
}

// disable does all that can be done before the outage. The role is checked again, now that it can no longer change.
func (j *job) disable(ctx context.Context) error {
	return j.withSession(ctx, func(conn *pgx.Conn) error {
		if err := j.checkRole(ctx, conn); err != nil {
			return err
		}
		if err := awaitTrue(ctx, conn, "the replay of pgctl's role", hasAgentRoleSQL); err != nil {
			return err
		}
		if err := j.recordBefore(ctx, conn); err != nil {
			return err
		}
		if err := blockUnits(ctx, j.units(), j.Cluster.Name); err != nil {
			return err
		}

		// The second has only what was written during the first, which leaves little to the shutdown.
		_, err := conn.Exec(ctx, "checkpoint; checkpoint")
		return err
	})
}

// units returns all that could start the member or direct clients to it.
func (j *job) units() []string {
	return slices.DeleteFunc(append([]string{j.self.Unit}, j.self.OtherUnits...), func(u string) bool { return u == "" })
}

// stopPrimary stops Patroni on every member, and the primary. That is signaled first, so that it never takes writes
// without a Patroni that would demote it.
func (j *job) stopPrimary(ctx context.Context) error {
	if !j.isPrimary {
		return j.stop(ctx, j.self.Unit)
	}
	if err := j.beginShutdown(ctx); err != nil {
		return err
	}

	var both errgroup.Group
	both.Go(func() error { return j.stopUnits(ctx) })
	both.Go(func() error { return j.awaitShutdown(ctx) })
	if err := both.Wait(); err != nil {
		return err
	}

	// Patroni completes a demotion before it exits, and so can start the server again after the shutdown.
	if j.isRunning() || j.hasStandbySignal() {
		return errors.New("the primary was demoted or restarted while it was being stopped")
	}
	j.result.HasPrimary = true
	return nil
}

func (j *job) hasStandbySignal() bool {
	return j.files().Exists(filepath.Join(j.self.DataDir, "standby.signal"))
}

// stopStandby stops a standby once it has replayed the primary's shutdown checkpoint.
func (j *job) stopStandby(ctx context.Context) error {
	if j.isRunning() && j.Cluster.Spec.Tags[j.self.Instance].Delay == 0 {
		err := j.withSession(ctx, func(conn *pgx.Conn) error {
			const sql = "select pg_is_in_recovery() and pg_last_wal_replay_lsn() > $1::text::pg_lsn"
			return awaitTrue(ctx, conn, "the primary's last WAL", sql, j.change.Members[0].Checkpoint.String())
		})
		if err != nil {
			return err
		}
	}

	if err := j.beginShutdown(ctx); err != nil {
		return err
	}
	return errors.Join(j.awaitShutdown(ctx), j.stopUnits(ctx))
}

// stop stops blocked units, and starts again what systemd has stopped with them.
func (j *job) stop(ctx context.Context, units ...string) error {
	if err := systemctl(ctx, "stop", units...); err != nil {
		return err
	}
	j.startDependents(ctx)
	return nil
}

// startDependents does not wait, since a dependent may wait for PostgreSQL. One that cannot start must not prolong the
// outage; the plan has named it.
func (j *job) startDependents(ctx context.Context) {
	for _, unit := range j.record.Dependents {
		_ = run(ctx, "systemctl", "start", "--no-block", "--", unit)
	}
}

// stopUnits also removes the addresses that vip-manager leaves behind, because pgctl takes none that is in use.
func (j *job) stopUnits(ctx context.Context) error {
	if err := j.stop(ctx, j.units()...); err != nil || len(j.self.VirtualIPs) == 0 {
		return err
	}

	present, err := netif.Addresses()
	for _, a := range present {
		if slices.Contains(j.self.VirtualIPs, a.Prefix.Addr().String()) {
			err = errors.Join(err, netif.RemoveAddress(a))
		}
	}
	return err
}

// revert gives the primary's Patroni a head start. Otherwise a standby that lacks the last WAL could win the leader
// race.
func (j *job) revert(ctx context.Context) error {
	isStandby := j.hasStandbySignal()
	j.result.HasPrimary = !isStandby

	switch {
	case j.record.Patroni == nil:
	case isStandby && j.change.PrimaryFound: // it starts in the next step, which waits for no silent host
		return nil
	case !isStandby && j.isPrimary && !j.isRunning():
		return j.revertStoppedPrimary(ctx)
	}
	return j.startFormer(ctx)
}

// revertStoppedPrimary resumes Patroni before it starts it. A paused one gives up the leader key of a stopped server.
func (j *job) revertStoppedPrimary(ctx context.Context) error {
	if err := j.setPaused(ctx, false); err != nil {
		return err
	}
	if err := j.startFormer(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, headStart)
	defer cancel()
	_ = await(ctx, "Patroni to promote", func() error { // it may choose another member
		if j.isRunning() && !j.hasStandbySignal() {
			return nil
		}
		return errNotYet
	})
	return nil
}

// startFormer starts what ran before. It leaves a member of Patroni stopped: only Patroni knows whether that may still
// be the primary, and starts it once it is resumed.
func (j *job) startFormer(ctx context.Context) error {
	if j.record.Files == nil { // nothing has been changed
		return nil
	}

	if j.record.Patroni == nil {
		// A server that is still shutting down would pass for running, and nothing would start it again.
		if err := await(ctx, "PostgreSQL to shut down", j.checkNotStopping); err != nil {
			return err
		}
	}

	if err := j.startUnits(ctx); err != nil {
		return err
	}
	if j.self.Unit == "" && !j.isRunning() {
		return j.startPostmaster(ctx, j.record.Arguments)
	}
	return nil
}

func (j *job) startUnits(ctx context.Context) error {
	if err := unblockUnits(ctx, j.units()); err != nil {
		return err
	}
	wasStopped := func(unit string) bool { return unit != j.self.Unit && !slices.Contains(j.record.Active, unit) }
	if err := systemctl(ctx, "start", slices.DeleteFunc(j.units(), wasStopped)...); err != nil {
		return err
	}
	j.startDependents(ctx)
	return nil
}

// resumeReverted ends a failed adoption. A host that was down gets here without having reverted.
func (j *job) resumeReverted(ctx context.Context) error {
	if err := j.startFormer(ctx); err != nil {
		return err
	}
	if j.record.Patroni != nil {
		if err := j.setPaused(ctx, false); err != nil {
			return err
		}
		if err := await(ctx, "Patroni to resume", func() error { return j.checkPaused(ctx, false) }); err != nil {
			return err
		}
	}

	if j.isRunning() && !j.record.HadRoles {
		// Roles without a password are harmless.
		_ = j.withSession(ctx, func(conn *pgx.Conn) error { return j.dropRoles(ctx, conn) })
	}
	return nil
}
