package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

func isolated(direction hosts.Direction) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.Lab.Isolate(ctx, r.leaderHost(), direction); err != nil {
			return err
		}
		if err := r.more(ctx); err != nil {
			return err
		}
		if err := Hold(ctx, 10*time.Second); err != nil || direction != hosts.BothWays {
			return err
		}
		return r.closed(ctx, r.before.leader)
	}
}

// closed says whether a former leader that nobody hears keeps clients out.
func (r *run) closed(ctx context.Context, m member) error {
	const open = `grep -Eq '"open": *true' /var/lib/pgctl/instances/"$0"/"$1"/posture.json && echo open || echo closed`
	out, err := r.Lab.Exec(ctx, m.host, "sh", "-c", open, m.name, string(m.incarnation))
	if err == nil && strings.TrimSpace(out) != "closed" {
		err = fmt.Errorf("%s is cut off, and after ten seconds still %s", m.name, strings.TrimSpace(out))
	}
	return err
}

// isolatedAgain does it twice to the same host: it is not trusted more the second time.
func isolatedAgain(ctx context.Context, r *run) error {
	host := r.leaderHost()
	if err := isolated(hosts.BothWays)(ctx, r); err != nil {
		return err
	}
	if err := errors.Join(r.Lab.Heal(ctx), r.well(ctx), r.lead(ctx, host), r.more(ctx)); err != nil {
		return err
	}
	return isolated(hosts.BothWays)(ctx, r)
}

// cutFromServers leaves the leader its standbys and its clients.
func cutFromServers(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.leaderHost(), r.servers(), hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	return Hold(ctx, 20*time.Second)
}

// cutFromStandbys leaves the leader the servers and its clients.
func cutFromStandbys(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.leaderHost(), r.standbyHosts(), hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	if err := r.more(ctx); err != nil {
		return err
	}
	return Hold(ctx, 10*time.Second)
}

// streamCut lets heartbeats pass, but no WAL.
func streamCut(ctx context.Context, r *run) error {
	port := uint16(r.before.detail.Cluster.Port)
	if err := r.Lab.Cut(ctx, r.leaderHost(), r.standbyHosts(), hosts.BothWays, hosts.Ports{First: port, Last: port}); err != nil {
		return err
	}
	if err := r.more(ctx); err != nil {
		return err
	}
	return Hold(ctx, 10*time.Second)
}

// packetsLost drops a part of all packets for half a minute.
func packetsLost(percent float64) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.Lab.Lose(ctx, percent); err != nil {
			return err
		}
		return Hold(ctx, 30*time.Second)
	}
}
