package pooler

import (
	"context"
	"strconv"
	"time"
)

// MaxClients returns PgBouncer's max_client_conn. The admin console is exempt.
func (c Config) MaxClients() int {
	n, _ := strconv.Atoi(c.parameters()["max_client_conn"]) // it has been checked
	return n
}

// PoolSize returns how many connections one PgBouncer may open to a database.
func (c Config) PoolSize() int { return max(c.Spec.MaxDBConnections/max(c.Spec.Instances, 1), 1) }

// RolePoolSize returns PgBouncer's default_pool_size: how many connections it may open to a database for one role.
func (c Config) RolePoolSize() int {
	n, _ := strconv.Atoi(c.parameters()["default_pool_size"]) // it has been checked
	return n
}

// Pool is a row of SHOW POOLS.
type Pool struct {
	Database string
	User     string
	Clients  int
	Waiting  int           // those of the clients that wait for a connection to PostgreSQL
	Busy     int           // connections to PostgreSQL that serve a client
	Idle     int           // and those that are ready for one
	MaxWait  time.Duration // of the waiting clients
}

// Pools returns all pools but that of the admin console. It fails like Ping.
func (p Process) Pools(ctx context.Context) ([]Pool, error) {
	rows, err := p.query(ctx, "SHOW POOLS")
	var pools []Pool
	for _, row := range rows {
		if row["database"] == "pgbouncer" {
			continue
		}

		number := func(column string) int {
			n, _ := strconv.Atoi(row[column]) // 0 if this version lacks the column
			return n
		}
		pools = append(pools, Pool{
			Database: row["database"],
			User:     row["user"],
			Clients:  number("cl_active") + number("cl_waiting"),
			Waiting:  number("cl_waiting"),
			Busy:     number("sv_active"),
			Idle:     number("sv_idle") + number("sv_used"),
			MaxWait:  time.Duration(number("maxwait"))*time.Second + time.Duration(number("maxwait_us"))*time.Microsecond,
		})
	}
	return pools, err
}
