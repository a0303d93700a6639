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
)

// crowd are clients that keep a session open each, look once a second whether it lives, and connect again at
// once when it does not.
type crowd struct {
	connected atomic.Int64
	tasks     sync.WaitGroup
	leave     func()       // ends them, and waits for it
	refused   atomic.Int64 // attempts, since the server had no connection left
}

const tooMany = "53300" // SQLSTATE too_many_connections

// crowd lets so many clients connect.
func (r *run) crowd(ctx context.Context, clients int) (*crowd, error) {
	dsn, err := r.dsn(ctx)
	if err != nil {
		return nil, err
	}
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}
	config.ConnectTimeout = time.Minute // handshakes that are given up are done again, and nobody gets in any more
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		limited, cancel := context.WithTimeout(ctx, 2*time.Second) // a host without power says nothing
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

// stay connects, and returns when the session has ended.
func (c *crowd) stay(ctx context.Context, config *pgx.ConnConfig) {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		if said, ok := errors.AsType[*pgconn.PgError](err); ok && said.Code == tooMany {
			c.refused.Add(1)
		}
		_ = Hold(ctx, time.Second) // as a pool does that was refused
		return
	}
	defer conn.Close(context.WithoutCancel(ctx))
	c.connected.Add(1)
	defer c.connected.Add(-1)
	for {
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := conn.Exec(limited, "select 1")
		cancel()
		if err != nil || Hold(ctx, time.Second) != nil {
			return
		}
	}
}

// all waits until every one of them is connected.
func (c *crowd) all(ctx context.Context, r *run, clients int) error {
	return r.eventually(ctx, "all clients are connected", func(context.Context) error {
		if n := c.connected.Load(); int(n) < clients {
			return fmt.Errorf("%d of %d", n, clients)
		}
		return nil
	})
}

// crowdReturns takes the leader away from many clients, which all come to the next one at once.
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
		r.say("%d clients were connected again %.1f s after writes went on", clients, time.Since(began).Seconds())
		return r.more(ctx)
	}
}
