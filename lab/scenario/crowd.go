package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/lab/harness"
)

// clientPool is a set of clients that each hold a session, test it every second and reconnect as soon as it
// fails.
type crowd struct {
	connected atomic.Int64
	tasks     sync.WaitGroup
	leave     func()       // disconnects the clients and waits for them
	refused   atomic.Int64 // attempts that failed with too_many_connections
}

const tooMany = "53300" // SQLSTATE

// startClients starts the given number of clients. The caller must stop the pool.
func (r *run) crowd(ctx context.Context, clients int) (*crowd, error) {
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
		limited, cancel := context.WithTimeout(ctx, 2*time.Second) // a powered-off host sends no RST
		defer cancel()
		return r.Lab.Dial(limited, network, address)
	}
	c := &crowd{}
	running, cancel := context.WithCancel(ctx)
	c.leave = func() { cancel(); c.tasks.Wait() }
	for range clients {
		c.tasks.Go(func() {
			for running.Err() == nil {
				c.stay(running, config)
			}
		})
	}
	return c, nil
}

// holdSession connects and returns when the session ends.
func (c *crowd) stay(ctx context.Context, config *pgx.ConnConfig) {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		if said, ok := errors.AsType[*pgconn.PgError](err); ok && said.Code == tooMany {
			c.refused.Add(1)
		}
		_ = harness.Sleep(ctx, time.Second) // back off like a connection pool
		return
	}
	defer conn.Close(context.WithoutCancel(ctx))
	c.connected.Add(1)
	defer c.connected.Add(-1)
	for {
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := conn.Exec(limited, "select 1")
		cancel()
		if err != nil || harness.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

func (c *crowd) all(ctx context.Context, r *run, clients int) error {
	return r.eventually(ctx, "all clients to connect", func(context.Context) error {
		if n := c.connected.Load(); int(n) < clients {
			return fmt.Errorf("%d of %d", n, clients)
		}
		return nil
	})
}

// reconnectStorm powers off the primary, so that all clients reconnect to its successor at once.
func crowdReturns(clients int) fault {
	return func(ctx context.Context, r *run) error {
		c, err := r.crowd(ctx, clients)
		if err != nil {
			return err
		}
		defer c.leave()
		if err := c.all(ctx, r, clients); err != nil {
			return err
		}
		if err := leaderLost(ctx, r); err != nil {
			return err
		}
		began := time.Now()
		if err := c.all(ctx, r, clients); err != nil {
			return err
		}
		r.say("%d clients reconnected %.1f s after writes resumed", clients, time.Since(began).Seconds())
		return r.more(ctx)
	}
}
