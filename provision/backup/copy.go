package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

// admissionTimeout is how long the source of a copy may take to add this host to its pg_hba.conf.
const admissionTimeout = time.Minute

// copyLive is like restore, with a base backup of a running primary instead of one from a repository.
func (j *job) copyLive(ctx context.Context) (Update, error) {
	j.report(Update{Progress: "connecting to the source"})
	locations, err := j.sourceTablespaces(ctx)
	if err != nil {
		return Update{}, err
	}
	args := []string{
		"-D", j.dir, "-d", j.LibpqConninfo, "--wal-method=stream", "--checkpoint=fast", "--no-password", "--progress",
		"--no-manifest", "--no-sync", // PostgreSQL syncs everything before it recovers
	}
	escape := strings.NewReplacer("=", `\=`).Replace
	for _, location := range locations {
		dir := j.tablespaceDir(stream{Location: location})
		if err := os.RemoveAll(dir); err != nil { // it is private, so anything in it stems from an earlier attempt
			return Update{}, err
		}
		args = append(args, "--tablespace-mapping="+escape(location)+"="+escape(dir))
	}
	if err := j.runBaseBackup(ctx, args, len(locations) == 0); err != nil {
		return Update{}, err
	}
	if err := os.MkdirAll(filepath.Join(j.dir, SpoolDir), 0o700); err != nil {
		return Update{}, err
	}
	segments, _ := filepath.Glob(filepath.Join(j.dir, "pg_wal", "0*")) // well formed; sorted
	for _, segment := range segments {
		if err := CheckTablespaces(j.dir, segment); err != nil {
			return Update{}, err
		}
	}
	reached, err := j.replay(ctx, j.dir, route{})
	return Update{Reached: reached}, err
}

// sourceTablespaces waits until the source admits this host, and returns the locations of its tablespaces.
func (j *job) sourceTablespaces(ctx context.Context) (locations []string, err error) {
	const rejected = "28000" // invalid_authorization_specification
	var conn *pgconn.PgConn
	for began := time.Now(); ; {
		conn, err = pgconn.Connect(ctx, j.Conninfo+" replication=database")
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != rejected || time.Since(began) > admissionTimeout ||
			clock.Sleep(ctx, 500*time.Millisecond) != nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	results, err := conn.Exec(ctx, `select l from pg_catalog.pg_tablespace, pg_catalog.pg_tablespace_location(oid) l
		where l like '/%'`).ReadAll()
	if err := errors.Join(err, conn.Close(ctx)); err != nil {
		return nil, err
	}
	for _, row := range results[0].Rows {
		locations = append(locations, string(row[0]))
	}
	return locations, nil
}

// runBaseBackup runs pg_basebackup and reports its progress. If all data goes to one disk, it checks that it will fit.
func (j *job) runBaseBackup(ctx context.Context, args []string, oneDisk bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(j.Bin, "pg_basebackup"), args...)
	output, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	var messages string
	for lines := bufio.NewScanner(output); err == nil && lines.Scan(); {
		var done, total int64
		if _, scanErr := fmt.Sscanf(lines.Text(), "%d/%d kB", &done, &total); scanErr != nil {
			messages = fmt.Sprintf("%.500s %s", messages, lines.Text())
			continue
		}
		j.report(Update{Progress: "copying", Done: done << 10, Total: total << 10})
		if oneDisk {
			oneDisk, err = false, checkSpace(j.dir, record{BaseBackup: model.BaseBackup{Size: (total - done) << 10}})
		}
	}
	if err != nil {
		cancel()
	}
	if waitErr := cmd.Wait(); err == nil && waitErr != nil {
		return fmt.Errorf("pg_basebackup: %w:%s", waitErr, messages)
	}
	return err
}
