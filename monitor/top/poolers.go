package top

import (
	"context"
	"fmt"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

// Poolers returns those of the target's cluster. They have no history, so it returns none for the past, or if the
// request fails.
func (t Target) Poolers(ctx context.Context, c *client.Client) []api.PoolerUse {
	if t.PoolersOf == "" || t.At != "" {
		return nil
	}
	out, _ := c.Poolers(ctx, t.PoolersOf)
	return out.Poolers
}

// poolerSummary adds all pools up.
func poolerSummary(poolers []api.PoolerUse) string {
	var total api.PoolUse
	remarks := ""
	for _, p := range poolers {
		for _, pool := range p.Pools {
			total.Clients += pool.Clients
			total.Waiting += pool.Waiting
			total.Busy += pool.Busy
			total.Idle += pool.Idle
			total.LongestWaitMs = max(total.LongestWaitMs, pool.LongestWaitMs)
		}

		if !p.Answers {
			remarks += "; no answer on " + printable(p.Host)
		} else if p.Paused {
			remarks += "; paused on " + printable(p.Host)
		}
	}

	return fmt.Sprintf("%d clients, %d waiting, longest wait %s; %d busy and %d idle server connections%s",
		total.Clients, total.Waiting, age(total.LongestWaitMs), total.Busy, total.Idle, remarks)
}

// pools returns the table of all pools.
func pools(poolers []api.PoolerUse) string {
	rows := [][]string{{"POOLER", "HOST", "DATABASE", "ROLE", "CLIENTS", "WAITING", "LONGEST WAIT", "BUSY"}}
	for _, p := range poolers {
		for _, pool := range p.Pools {
			rows = append(rows, []string{
				orAbsent(string(p.Service)), orAbsent(p.Host), orAbsent(pool.Database), orAbsent(pool.Role),
				fmt.Sprint(pool.Clients), fmt.Sprint(pool.Waiting), age(pool.LongestWaitMs),
				fmt.Sprintf("%d of %d", pool.Busy, pool.Size),
			})
		}
	}
	return section(rows)
}
