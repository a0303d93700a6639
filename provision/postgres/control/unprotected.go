package control

import (
	"bytes"
	"context"
	"io"
)

// Unprotected names the settings under which commits do not wait until standbys have flushed them: of roles, of databases,
// of ALTER SYSTEM, and of subscriptions, whose publisher lets go of what a failover here may lose.
func (i *Instance) Unprotected(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, `select format('synchronous_commit=%s %s', value, whose) from (
		select split_part(s, '=', 2) "value", format('for role %s in database %s', coalesce(r.rolname, 'all'), coalesce(d.datname, 'all')) whose
			from pg_db_role_setting x left join pg_roles r on r.oid = setrole left join pg_database d on d.oid = setdatabase,
			unnest(setconfig) s where s ~ '^synchronous_commit='
		union all
		select subsynccommit, 'for subscription ' || subname from pg_subscription
		union all
		select setting, 'by ALTER SYSTEM' from pg_file_settings
			where lower(name) = 'synchronous_commit' and sourcefile <> current_setting('config_file')
		) x where lower(value) not in ('on', 'true', 'yes', '1', 'remote_apply') order by 1`)
}

// Cancellations counts commits that were cancelled while they waited for standbys, and succeeded with a warning (P9). No view
// has them, only the server's log. The zero value begins at the end of that.
type Cancellations struct {
	started bool
	offset  int64 // bytes of the log
}

// Count says how many there were since the last call, at least: of a log that has grown by more than 8 MB the end is read.
func (c *Cancellations) Count(i *Instance) (int, error) {
	const limit = 8 << 20
	log, err := openRegularFile(i.ServerLog())
	if err != nil {
		return 0, err
	}
	defer log.Close()
	end, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	if !c.started || end < c.offset { // TurnLogs leaves some of what was counted
		c.started, c.offset = true, end
	}
	text := make([]byte, min(limit, end-c.offset))
	if _, err := log.ReadAt(text, end-int64(len(text))); err != nil {
		return 0, err
	}
	c.offset = end
	return bytes.Count(text, []byte("canceling wait for synchronous replication due to user request")), nil
}
