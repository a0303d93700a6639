package drivers

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

const progressTimeout = 90 * time.Second

// A client with short statements usually has unacknowledged data when its server's host dies. One with long statements
// waits for a result, and only a timer can tell it of the loss.
var statementDurations = []time.Duration{10 * time.Millisecond, 500 * time.Millisecond}

// Measure starts two clients for each of configs and calls inject. Once all write again, it calls heal and verifies
// their rows. It returns the longest gap of each driver. admin supplies the password and must reach the primary. It
// fails if a client does not write within 90 seconds or an acknowledged row is missing. If inject fails or writes do
// not resume, heal is not called.
func (p Programs) Measure(
	ctx context.Context, admin *pgx.ConnConfig, configs []Config, inject, heal func(context.Context) error,
) (map[api.Driver]time.Duration, error) {
	err := withConn(ctx, admin, func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, CreateTable)
		return err
	})
	if err != nil {
		return nil, err
	}

	var clients []*Client
	for _, config := range configs {
		for _, duration := range statementDurations {
			config.Duration = duration
			config.Password = admin.Password
			c, err := p.Start(ctx, config)
			if err != nil {
				return nil, err
			}
			defer c.Stop()
			clients = append(clients, c)
		}
	}
	if err := harness.Poll(ctx, progressTimeout, "all drivers to write", Progress(clients)); err != nil {
		return nil, err
	}

	if err := inject(ctx); err != nil {
		return nil, fmt.Errorf("injecting the fault: %w", err)
	}
	if err := harness.Poll(ctx, progressTimeout, "all drivers to write again", Progress(clients)); err != nil {
		return nil, err
	}

	gaps := map[api.Driver]time.Duration{}
	for _, c := range clients {
		c.Stop()
		gaps[c.Driver] = max(gaps[c.Driver], c.Report().LongestGap.Round(time.Millisecond))
	}

	if err := heal(ctx); err != nil {
		return nil, err
	}
	return gaps, withConn(ctx, admin, func(conn *pgx.Conn) error { return Verify(ctx, conn, clients) })
}

func withConn(ctx context.Context, config *pgx.ConnConfig, do func(*pgx.Conn) error) error {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return do(conn)
}
