package control

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// Checkpoint runs CHECKPOINT with no timeout other than ctx.
func (h *Handle) Checkpoint(ctx context.Context) error {
	return h.newSession(ctx, session.Settings{"statement_timeout": "0"}, func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, "checkpoint")
		return err
	})
}

// walSwitchThreshold is the number of bytes in the current segment above which PrepareStop switches to a new
// one. A switch has a cost: the padding is sent to every standby, and commits queue behind it.
const walSwitchThreshold = 512 << 10

// PrepareStop shortens an upcoming switchover. It switches to a new WAL segment, because standbys stream the
// current segment again after a promotion, and runs a checkpoint. It then waits up to 500 ms for the
// streaming standbys to flush the old segment. It is no error if they take longer.
func (i *Instance) PrepareStop(ctx context.Context) error {
	if err := i.exec(ctx, messageSQL); err != nil { // pg_switch_wal does nothing without new WAL
		return err
	}

	var text string
	err := i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		const sql = `select pg_switch_wal() from pg_walfile_name_offset(pg_current_wal_flush_lsn())
			where file_offset > $1`
		if _, err := c.Exec(ctx, sql, walSwitchThreshold); err != nil {
			return err
		}
		return c.QueryRow(ctx, "select pg_current_wal_flush_lsn()::text").Scan(&text)
	})
	if err != nil {
		return err
	}

	if err := i.Checkpoint(ctx); err != nil {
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

// HealthProbe logs in and makes a synced write next to the data directory, and waits up to one second for both. What
// has not ended by then continues, and the next call waits for it again.
func (i *Instance) HealthProbe(parent context.Context) Health {
	ctx, cancel := context.WithTimeout(parent, queryTimeout)
	defer cancel()

	i.loginProbe.start(i.probeLogin)
	h := i.checkDisk(ctx, nil) // another instance's write says nothing about this directory
	if err := i.loginProbe.await(ctx); err != nil {
		h.Errors = append(h.Errors, "login: "+err.Error())
		h.Frozen = i.Processes.Frozen(i.PGData())
		h.Starved = !responded(err) && !h.Frozen && i.Processes.Runnable(i.PGData())
		h.Unanswered = !responded(err) && (h.Frozen || !i.catalogLocked(parent))
	}
	return h
}

// probeLogin opens a new session and, if that fails or is slow, a replication connection. It returns the first response
// from PostgreSQL, which may be an error.
func (i *Instance) probeLogin(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	results := make(chan error, 2)
	pending := 1
	all.Go(func() {
		results <- i.newSession(ctx, nil, func(ctx context.Context, c *pgx.Conn) error {
			_, err := c.Exec(ctx, "select 1")
			return err
		})
	})

	var err error
	select {
	case err = <-results:
		pending--
		if responded(err) {
			return err
		}
	case <-time.After(i.exchangeTimeout() / 2):
	}

	all.Go(func() { results <- i.probeReplication(ctx) })
	for range pending + 1 {
		if err = <-results; responded(err) {
			break
		}
	}
	return err
}

// DiskHealth is a check that costs PostgreSQL nothing. It sets the fields of Health that concern the disk as
// HealthProbe does, except that a recent write of another instance on that disk counts.
func (i *Instance) DiskHealth(ctx context.Context) Health {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return i.checkDisk(ctx, i.DiskProbes)
}

// catalogLocked reports whether any process waits for a lock on a system catalog, as every new session does
// while pg_authid is locked. It uses the agent's established session, which is not blocked.
func (i *Instance) catalogLocked(ctx context.Context) bool {
	lock, _ := i.CatalogLock(ctx) // a failure explains nothing
	return lock.Catalog != ""
}

// responded reports whether err is nil or came from PostgreSQL itself.
func responded(err error) bool {
	_, isPgErr := asPgError(err)
	return err == nil || isPgErr
}

// probeReplication runs IDENTIFY_SYSTEM on a new replication connection, which needs no database.
func (i *Instance) probeReplication(ctx context.Context) error {
	conn, err := i.dial(ctx, "", session.Identify("pgctl-probe"))
	if err != nil {
		return err
	}
	_, _, err = identify(ctx, conn)
	return errors.Join(err, closeConn(conn))
}

// localConfig is parsed once, because pgx searches the user's files on every parse.
var localConfig = sync.OnceValues(func() (*pgx.ConnConfig, error) {
	// pgx allocates its caches in advance, and pgctl prepares only a few statements in a session.
	return pgx.ParseConfig("sslmode=disable passfile=/dev/null statement_cache_capacity=32 description_cache_capacity=32")
})

// dial connects to the local socket as the agent. If SQL has locked config.AgentRole out, it uses config.RescueRole:
// the change reaches every standby, and none could be promoted without a session.
func (h *Handle) dial(ctx context.Context, database string, profile session.Profile) (*pgx.Conn, error) {
	cfg, err := h.localLogin(config.AgentRole, database)
	if err != nil {
		return nil, err
	}

	conn, err := session.Open(ctx, cfg, profile)
	if !needsRescue(err) {
		return conn, err
	}

	cfg.User = config.RescueRole
	if conn, rescueErr := session.Open(ctx, cfg, profile); !needsRescue(rescueErr) {
		return conn, rescueErr
	}
	return nil, err
}

// localLogin returns how the daemon logs in as one of its roles.
func (h *Handle) localLogin(role, database string) (*pgx.ConnConfig, error) {
	cfg, err := localConfig()
	if err != nil {
		return nil, fmt.Errorf("configure connection to %s: %w", h.Name, err)
	}

	cfg = cfg.Copy()
	cfg.Host = h.Sockets()
	cfg.Port = uint16(h.listenPort())
	cfg.Database = database
	if h.User != 0 {
		cfg.DialFunc = func(ctx context.Context, _, path string) (net.Conn, error) { return process.DialSocket(ctx, path) }
	}
	cfg.User = role
	cfg.Password = ""
	cfg.Fallbacks = nil
	cfg.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol // WAL senders support only this protocol
	return cfg, nil
}

// dialUpstream connects to database postgres on another instance as the replication role.
func dialUpstream(ctx context.Context, u config.Upstream, profile session.Profile) (*pgx.Conn, error) {
	cfg, err := upstreamConfig(u)
	if err != nil {
		return nil, err
	}
	return session.Open(ctx, cfg, profile)
}

// dialMember is like dialUpstream, but gets in even if clients have used up max_connections.
func dialMember(ctx context.Context, u config.Upstream) (*pgx.Conn, error) {
	conn, err := dialUpstream(ctx, u, session.Member())
	if session.IsTooManyConnections(err) {
		return dialUpstream(ctx, u, session.Member().InWALSender())
	}
	return conn, err
}

func upstreamConfig(u config.Upstream) (*pgx.ConnConfig, error) {
	cfg, err := parseUpstream(u)
	if err != nil {
		return nil, fmt.Errorf("configure connection to %s: %w", u.Host, err)
	}
	return cfg, nil
}

// checkDisk writes and syncs a small file. shared may be nil.
func (i *Instance) checkDisk(ctx context.Context, shared *DiskProbes) Health {
	i.diskProbe.start(func(context.Context) error {
		return errors.Join(shared.Write(i.Dir()), i.probeWALDisk(shared))
	})

	if err := i.diskProbe.await(ctx); err != nil {
		return Health{
			DiskErr:  err,
			DiskFull: isDiskFull(err),
			Errors:   []string{fmt.Sprintf("write and fsync in %s: %v", i.Dir(), err)},
		}
	}
	return Health{Disk: true}
}

// FreeSpace returns the bytes available to PostgreSQL on its disk, or math.MaxUint64 if unknown. It returns
// fs.ErrNotExist before Dir exists.
func (h *Handle) FreeSpace() (uint64, error) { return freeSpace(h.Dir()) }

// freeSpace returns the bytes available to unprivileged users on the file system of dir, or math.MaxUint64 if
// it reports no size, as some network file systems do.
func freeSpace(dir string) (uint64, error) {
	space, err := userfs.Own.Space(dir)
	if err != nil || space.Total == 0 {
		return math.MaxUint64, err
	}
	return uint64(space.Free), nil
}
