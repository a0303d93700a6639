package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

const (
	backupDir     = hosts.SharedMount + "/restored"
	backupKeyFile = "/root/backup.key"
	// recoveryScript starts the recovery of a backup with all later WAL, as described in docs/guides/total-loss.md. $0 is
	// the cluster name, $1 its OS user and $2 the ID of the backup.
	recoveryScript = `pgctl backup extract ` + hosts.Repository + ` $0 ` + backupDir + ` \
	--backup-key-file ` + backupKeyFile + ` --backup $2 --all-wal
cd ` + backupDir + `
chown -R $1 .
runuser -u $1 -- ` + pgBinDir + `pg_ctl -D $PWD -l log start`
)

// archiveOutage makes the WAL archive unavailable for two minutes and then powers off the primary. Once the
// archive is back, a base backup taken before the outage must recover every acknowledged row.
func archiveOutage(ctx context.Context, r *run) error {
	shared := r.Lab.SharedDir()
	host := r.before.standbys()[0].host
	if err := os.RemoveAll(filepath.Join(shared, "restored")); err != nil { // left by an earlier run
		return err
	}
	backup, err := r.awaitBackup(ctx)
	if err != nil {
		return err
	}

	if err := os.Chmod(shared, 0o700); err != nil { // locks out the cluster's user
		return err
	}
	defer func() { _ = os.Chmod(shared, 0o777) }()
	for range 12 {
		_, err := r.sql(ctx, r.before.primary, "select pg_switch_wal()")
		if err := errors.Join(err, harness.Sleep(ctx, 10*time.Second)); err != nil {
			return err
		}
	}

	if err := errors.Join(losePrimary(ctx, r), os.Chmod(shared, 0o777), r.waitForWrites(ctx)); err != nil {
		return err
	}
	r.paused.Store(true)
	if err := harness.Sleep(ctx, writeTimeout+writeInterval); err != nil { // let in-flight writes finish
		return err
	}

	now, err := r.observe(ctx)
	if err != nil {
		return err
	}
	// Minus 1: at a segment boundary, pg_walfile_name returns the next segment since PostgreSQL 17.
	last, err := r.sql(ctx, now.primary, "select pg_walfile_name(pg_switch_wal() - 1)")
	if err != nil {
		return err
	}
	err = r.poll(ctx, last+" to be archived", func(context.Context) error {
		found, err := filepath.Glob(filepath.Join(shared, filepath.Base(hosts.Repository), r.cluster, "*", "*", last+"*"))
		if err == nil && len(found) == 0 {
			err = errors.New("segment not found")
		}
		return err
	})
	if err != nil {
		return err
	}

	return r.verifyRecovery(ctx, host, backup)
}

// awaitBackup returns the ID of the cluster's newest base backup.
func (r *run) awaitBackup(ctx context.Context) (id string, err error) {
	err = r.poll(ctx, "the first backup", func(ctx context.Context) error {
		out, err := r.api.Backups(ctx, r.cluster, client.ReadOptions{})
		if err != nil {
			return err
		}
		if len(out.Backups) == 0 {
			return errors.New("there is none")
		}
		id = out.Backups[len(out.Backups)-1].ID
		return nil
	})
	return id, err
}

// verifyRecovery checks that the base backup and the archive together contain every acknowledged row.
func (r *run) verifyRecovery(ctx context.Context, host hosts.Host, backup string) error {
	key, err := r.pgctl(ctx, "secret", "get", "backup-key", "AGE_SECRET_KEY", "--team", "acme")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(host.Root(), backupKeyFile), []byte(key), 0o600); err != nil {
		return err
	}
	if err := r.exec(ctx, host, "sh", "-ec", recoveryScript, r.cluster, r.osUser(), backup); err != nil {
		return err
	}

	err = r.poll(ctx, "recovery of all acknowledged rows", func(ctx context.Context) error {
		dsn := "host=" + r.Lab.SharedDir() + "/restored port=5432 user=pgctl dbname=" + database
		missing, err := r.client.MissingAt(ctx, dsn)
		if err == nil && len(missing) > 0 {
			err = fmt.Errorf("%d rows are missing", len(missing))
		}
		return err
	})

	stopErr := r.exec(ctx, host, "runuser", "-u", r.osUser(), "--",
		pgBinDir+"pg_ctl", "-D", backupDir, "-m", "immediate", "stop")
	return errors.Join(err, stopErr)
}
