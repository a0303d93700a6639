package pooler

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

// Client is a TCP connection to PgBouncer that has logged in. Its names are not to be trusted.
type Client struct {
	User, Database, Application string

	Address   string
	Connected time.Time // in whole seconds; zero if unknown
	// Source is the address from which PgBouncer connects to PostgreSQL, or "" while it has no connection.
	Source string
}

// Clients returns the clients of all pools. It fails like Ping.
func (p Process) Clients(ctx context.Context) ([]Client, error) {
	var clients, servers []map[string]string
	err := p.withConsole(ctx, func(c console) (err error) {
		clients, err = c.exchange(&pgproto3.Query{String: "SHOW CLIENTS"})
		if err != nil {
			return err
		}
		servers, err = c.exchange(&pgproto3.Query{String: "SHOW SERVERS"})
		return err
	})
	if err != nil {
		return nil, err
	}

	source := "" // all pools have the same target
	for _, row := range servers {
		if row["state"] != "new" {
			source = row["local_addr"]
		}
	}

	var all []Client
	for _, row := range clients {
		if row["addr"] == "unix" || row["database"] == "pgbouncer" || row["user"] == "(nouser)" {
			continue
		}
		connected, _ := time.ParseInLocation("2006-01-02 15:04:05 MST", row["connect_time"], time.Local)
		all = append(all, Client{
			User:        row["user"],
			Database:    row["database"],
			Application: row["application_name"],
			Address:     row["addr"],
			Connected:   connected,
			Source:      source,
		})
	}
	return all, nil
}
