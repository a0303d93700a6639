package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

// clientPool is a set of clients that each hold a session, test it every second and reconnect as soon as it
// fails.
type clientPool struct {
	connected atomic.Int64
	tasks     sync.WaitGroup
	stop      func()       // disconnects the clients and waits for them
	refused   atomic.Int64 // attempts that failed with too_many_connections
}

const tooManyConnections = "53300" // SQLSTATE

// startClients starts the given number of clients. The caller must stop the pool.
func (r *run) startClients(ctx context.Context, clients int) (*clientPool, error) {
	dsn, err := r.DSN(ctx)
	if err != nil {
		return nil, err
	}
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}
	config.ConnectTimeout = time.Minute // retrying timed-out handshakes would overload the primary
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		timeoutCtx, cancel := context.WithTimeout(ctx, 2*time.Second) // a powered-off host sends no RST
		defer cancel()
		return r.Lab.Dial(timeoutCtx, network, address)
	}

	c := &clientPool{}
	running, cancel := context.WithCancel(ctx)
	c.stop = func() {
		cancel()
		c.tasks.Wait()
	}
	for range clients {
		c.tasks.Go(func() {
			for running.Err() == nil {
				c.holdSession(running, config)
			}
		})
	}
	return c, nil
}

// holdSession connects and returns when the session ends.
func (c *clientPool) holdSession(ctx context.Context, config *pgx.ConnConfig) {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok && pgErr.Code == tooManyConnections {
			c.refused.Add(1)
		}
		_ = harness.Sleep(ctx, time.Second) // back off like a connection pool
		return
	}
	defer conn.Close(context.WithoutCancel(ctx))

	c.connected.Add(1)
	defer c.connected.Add(-1)
	for {
		timeoutCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := conn.Exec(timeoutCtx, "select 1")
		cancel()
		if err != nil || harness.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

// reconnectStorm powers off the primary, and then has all clients connect to its successor at once. They are threads of
// pgbench: as goroutines of this process, they would starve the client that judges the outage.
func reconnectStorm(clients int) fault {
	return func(ctx context.Context, r *run) error {
		dsn, err := r.routedDSN(ctx, r.applicationRoute(), api.DriverLibpq)
		if err != nil {
			return err
		}
		if err := losePrimary(ctx, r); err != nil {
			return err
		}

		start := time.Now()
		count := strconv.Itoa(clients)
		storm := r.Lab.ClientCommand(ctx, "pgbench", "--no-vacuum", "--file=-", "--transactions=1",
			"--client="+count, "--jobs="+count, dsn+"&connect_timeout=60")
		storm.Stdin = strings.NewReader("select 1")
		if out, err := storm.CombinedOutput(); err != nil {
			return fmt.Errorf("pgbench: %w: %.500s", err, out)
		}
		r.logf("%d clients reconnected %.1f s after writes resumed", clients, time.Since(start).Seconds())
		return r.waitForWrites(ctx)
	}
}
