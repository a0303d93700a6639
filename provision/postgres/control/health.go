package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// Checkpoint runs CHECKPOINT, for as long as the context allows.
func (i *Instance) Checkpoint(ctx context.Context) error {
	return i.newSession(ctx, map[string]string{"statement_timeout": "0"}, func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, "checkpoint")
		return err
	})
}

// walSwitchThreshold is how many bytes a segment must hold for a new one to be begun before a switchover. The rest of it is
// filled up and sent to every standby, and commits wait behind that.
const walSwitchThreshold = 512 << 10

// PrepareStop makes a stop, and what the next leader has to do after it, short: a checkpoint, and a new segment of
// WAL, of which a promotion's followers stream all that there is once more. It returns when the standbys that
// stream have the old one, or half a second later.
func (i *Instance) PrepareStop(ctx context.Context) error {
	var text string
	err := i.exec(ctx, writeSQL) // or nothing would be switched, and there would be no end to wait for
	if err == nil {
		err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
			const sql = "select pg_switch_wal() from pg_walfile_name_offset(pg_current_wal_flush_lsn()) where file_offset > $1"
			if _, err := c.Exec(ctx, sql, walSwitchThreshold); err != nil {
				return err
			}
			return c.QueryRow(ctx, "select pg_current_wal_flush_lsn()::text").Scan(&text)
		})
	}
	if err == nil {
		err = i.Checkpoint(ctx)
	}
	if err != nil {
		return err
	}
	end, err := model.ParseLSN(text)
	if err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()
	err = i.wait(bounded, func() (bool, error) {
		seen, err := i.Observe(bounded)
		for _, s := range seen.Senders {
			if s.State == "streaming" && s.Flush < end {
				return false, err
			}
		}
		return true, err
	})
	if bounded.Err() != nil {
		return ctx.Err()
	}
	return err
}

// HealthProbe asks for signs of life on paths of its own: a new session, where that has no answer soon a replication
// connection, and a small write with fsync beside the data directory, all within a second. Sessions that wait for a
// lock on a catalog are life too.
func (i *Instance) HealthProbe(parent context.Context) Health {
	ctx, cancel := context.WithTimeout(parent, queryTimeout)
	defer cancel()
	var h Health
	var session, replication, disk error
	var all sync.WaitGroup
	sessionDone := make(chan struct{})
	all.Go(func() {
		defer close(sessionDone)
		h.Session, session = responded(i.newSession(ctx, nil, func(ctx context.Context, c *pgx.Conn) error {
			_, err := c.Exec(ctx, "select 1")
			return err
		}))
	})
	all.Go(func() {
		select {
		case <-sessionDone:
			if h.Session {
				return
			}
		case <-time.After(queryTimeout / 4):
		}
		h.Replication, replication = responded(i.probeReplication(ctx))
	})
	all.Go(func() {
		disk = i.probeDisk(ctx)
		h.Disk, h.Full = disk == nil, errors.Is(disk, syscall.ENOSPC) || errors.Is(disk, syscall.EDQUOT)
	})

	all.Wait()
	h.Frozen = i.Processes.Frozen(i.PGData())
	if !h.Session && !h.Replication && !h.Frozen {
		h.Session = i.catalogLocked(parent)
	}
	for _, probe := range []struct {
		what string
		err  error
	}{{"session", session}, {"replication", replication}, {"disk", disk}} {
		if probe.err != nil {
			h.Errors = append(h.Errors, fmt.Sprintf("%s: %v", probe.what, probe.err))
		}
	}
	return h
}

// catalogLocked says whether somebody waits for a lock on a catalog, as every new session does while pg_authid is
// locked. The agent's own session is older, and can tell.
func (i *Instance) catalogLocked(ctx context.Context) (locked bool) {
	const firstNormalOID = 16384 // object identifiers below are the catalogs'
	err := i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, "select exists (select from pg_locks where not granted and relation < $1)", firstNormalOID).Scan(&locked)
	})
	return err == nil && locked
}

// responded says whether there was an answer: success, or an error of the server itself.
func responded(err error) (bool, error) {
	_, isPgErr := asPgError(err)
	return err == nil || isPgErr, err
}

// probeReplication asks over a replication connection, which needs no database and takes no locks.
func (i *Instance) probeReplication(ctx context.Context) error {
	conn, err := i.dial(ctx, "", map[string]string{"replication": "true", "application_name": "pgctl-probe"})
	if err != nil {
		return err
	}
	_, _, _, err = identify(ctx, conn)
	return errors.Join(err, closeConn(conn))
}

// localConfig is read once: pgx looks for files of the user each time, and health is proven every second.
var localConfig = sync.OnceValues(func() (*pgx.ConnConfig, error) {
	return pgx.ParseConfig("sslmode=disable passfile=/dev/null")
})

// dial connects to the local socket as the agent.
func (i *Instance) dial(ctx context.Context, database string, settings map[string]string) (*pgx.Conn, error) {
	cfg, err := localConfig()
	if err != nil {
		return nil, fmt.Errorf("session of %s: %w", i.Name, err)
	}
	cfg = cfg.Copy()
	cfg.Host, cfg.Port, cfg.Database = i.SocketDir, uint16(i.Port), database
	cfg.User, cfg.Password, cfg.Fallbacks = config.AgentRole, "", nil
	cfg.RuntimeParams = settings
	cfg.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol // a WAL sender knows no other
	return pgx.ConnectConfig(ctx, cfg)
}

// dialUpstream connects to another instance as the replication role, in database postgres. With replication "database" that is a
// session of a WAL sender.
func dialUpstream(ctx context.Context, u config.Upstream, replication string) (*pgx.Conn, error) {
	cfg, err := pgx.ParseConfig(config.Conninfo(u))
	if err != nil {
		return nil, fmt.Errorf("connection to %s: %w", u.Host, err)
	}
	maps.DeleteFunc(cfg.RuntimeParams, func(name, _ string) bool { // what only libpq knows
		return name != "application_name" && name != "options"
	})
	cfg.RuntimeParams["search_path"] = "pg_catalog" // whoever owns the database could have its own functions called
	if replication != "" {
		cfg.RuntimeParams["replication"], cfg.DefaultQueryExecMode = replication, pgx.QueryExecModeSimpleProtocol
	}
	return pgx.ConnectConfig(ctx, cfg)
}

// probeDisk writes and syncs a small file. A disk that hangs keeps the goroutine; there is never more
// than one, and the next probe waits for it instead of starting another.
func (i *Instance) probeDisk(ctx context.Context) error {
	i.probeMu.Lock()
	defer i.probeMu.Unlock()
	if i.diskProbe == nil {
		done := make(chan error, 1)
		i.diskProbe = done
		wasFull := i.diskFull
		go func() {
			done <- errors.Join(writeProbeFile(filepath.Join(i.Dir(), "probe")), checkFreeSpace(i.Dir(), wasFull))
		}()
	}
	select {
	case err := <-i.diskProbe:
		i.diskProbe, i.diskFull = nil, errors.Is(err, syscall.ENOSPC)
		return err
	case <-ctx.Done():
		return fmt.Errorf("write and fsync in %s: %w", i.Dir(), ctx.Err())
	}
}

// A server that needs the next segment of its log and gets none ends at once, so a disk without room for one is full. It
// is so until there is more: one at the border would be taken for full again and again.
const (
	lowSpace       = 16 << 20
	recoveredSpace = 4 * lowSpace
)

// checkFreeSpace is syscall.ENOSPC when a folder's file system has less than that left for an ordinary user: root, as whom the
// daemon may run, can write to what is reserved when a server no longer can.
func checkFreeSpace(dir string, wasFull bool) error {
	minimum := uint64(lowSpace)
	if wasFull {
		minimum = recoveredSpace
	}
	free, err := freeSpace(dir)
	if err == nil && free < minimum {
		err = fmt.Errorf("%d MB are left: %w", free>>20, syscall.ENOSPC)
	}
	return err
}

// Room is how many bytes the server can still write to its disk; math.MaxUint64 where the file system does not say.
func (i *Instance) Room() (uint64, error) { return freeSpace(i.Dir()) }

// freeSpace is how many bytes an ordinary user can still write to a folder's file system: no end where that does not say, as some
// in a network.
func freeSpace(dir string) (uint64, error) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil || disk.Blocks == 0 {
		return math.MaxUint64, err
	}
	return disk.Bavail * uint64(disk.Bsize), nil
}

// writeProbeFile replaces a file by a new one of the size of a page, so that a full disk shows: what is written
// over again needs no room.
func writeProbeFile(path string) error {
	const page = 8192
	next := path + ".new"
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, page))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(next))
	}
	return os.Rename(next, path)
}
