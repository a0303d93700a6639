package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// What becomes of the log outside of the hosts. The archive is the folder that they share; a base backup lies in it too.

const (
	backup = hosts.SharedMount + "/restored"
	// recovery makes a server of it and of a cluster's archive, as docs/operations.md says.
	recovery = `cd ` + backup + `
rm -f standby.signal
touch recovery.signal
echo "local all all trust" > pg_hba.conf
echo "port = 5999
unix_socket_directories = '$PWD'
hot_standby = off
restore_command = 'pgctl wal get --from ` + hosts.SharedMount + `/$0/* %f %p'" > postgresql.conf
chown -R postgres .
runuser -u postgres -- ` + programs + `pg_ctl -D $PWD -l log start`
)

// archiveAway takes the archive away for two minutes, and the leader at their end. Then the archive is back, and the
// base backup from before all that must recover every acknowledged row with it.
func archiveAway(ctx context.Context, r *run) error {
	shared, host, port := r.Lab.Shared(), r.before.standbys()[0].host, fmt.Sprint(r.before.detail.Cluster.Port)
	if err := os.RemoveAll(filepath.Join(shared, "restored")); err != nil { // of the run before this one
		return err
	}
	if err := r.exec(ctx, host, programs+"pg_basebackup", "-h", "/run/pgctl", "-p", port, "-U", "pgctl", "-D", backup, "--checkpoint=fast"); err != nil {
		return err
	}
	if err := os.Chmod(shared, 0o700); err != nil { // for root only, which Postgres is not
		return err
	}
	defer os.Chmod(shared, 0o777)
	for range 12 {
		_, err := r.sql(ctx, r.before.leader, "select pg_switch_wal()")
		if err := errors.Join(err, Hold(ctx, 10*time.Second)); err != nil {
			return err
		}
	}
	if err := errors.Join(leaderLost(ctx, r), os.Chmod(shared, 0o777), r.more(ctx)); err != nil {
		return err
	}
	r.resting.Store(true)
	if err := Hold(ctx, writeTimeout+writeEvery); err != nil { // then no row is under way
		return err
	}
	now, err := r.look(ctx)
	if err != nil {
		return err
	}
	// Minus 1: at a segment boundary, pg_walfile_name returns the next segment since PostgreSQL 17.
	last, err := r.sql(ctx, now.leader, "select pg_walfile_name(pg_switch_wal() - 1)")
	if err != nil {
		return err
	}
	err = r.eventually(ctx, last+" is archived", func(context.Context) error {
		found, err := filepath.Glob(filepath.Join(shared, r.cluster, "*", "*", last))
		if err == nil && len(found) == 0 {
			err = errors.New("it is not there")
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.recovers(ctx, host)
}

// recovers sees that the base backup and the archive have every acknowledged row.
func (r *run) recovers(ctx context.Context, host hosts.Host) error {
	if err := r.exec(ctx, host, "sh", "-ec", recovery, r.cluster); err != nil {
		return err
	}
	err := r.eventually(ctx, "every acknowledged row is recovered", func(ctx context.Context) error {
		missing, err := r.client.MissingAt(ctx, "host="+r.Lab.Shared()+"/restored port=5999 user=pgctl dbname="+database)
		if err == nil && len(missing) > 0 {
			err = fmt.Errorf("%d are missing", len(missing))
		}
		return err
	})
	return errors.Join(err, r.exec(ctx, host, "runuser", "-u", "postgres", "--", programs+"pg_ctl", "-D", backup, "-m", "immediate", "stop"))
}
