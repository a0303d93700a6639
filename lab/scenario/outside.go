package scenario

import (
	"context"
	"errors"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
)

// This file exposes the cluster under test to lab/compare, which injects its own faults.

// ResetCluster replaces the cluster under test with a new one of three instances on hosts that are not Raft
// servers, and waits until it is healthy.
func (w *World) Fresh(ctx context.Context) error { return w.declare(ctx, shape{place: apart, size: 3}) }

// Primary returns the primary's host and a shell glob for its data directory.
func (w *World) Leader(ctx context.Context) (hosts.Host, string, error) {
	s, err := w.look(ctx)
	if err == nil && s.leader.name == "" {
		err = errors.New("the cluster has no primary")
	}
	return s.leader.host, "/var/lib/pgctl/instances/" + s.leader.name + "/*/pgdata", err
}

// Switchover requests a switchover to any standby. It does not wait for completion.
func (w *World) Switchover(ctx context.Context) error {
	_, err := w.api.Switchover(ctx, w.cluster, "")
	return err
}

// FailoverStats is pgctl's own account of the faults so far.
type Aftermath struct {
	Took    model.FailoverDurations // of the last change of primary
	Learned bool                    // a host's detection timeout was adjusted, which affects later runs
}

// FailoverStats returns the statistics of the cluster under test.
func (w *World) Aftermath(ctx context.Context) (a Aftermath, err error) {
	err = w.eventually(ctx, "failover statistics", func(ctx context.Context) error {
		s, unseen := w.look(ctx)
		known, unlisted := w.api.Hosts(ctx, client.Read{Consistent: true})
		if err := errors.Join(unseen, unlisted); err != nil {
			return err
		}
		if l := s.detail.Leadership; l != nil && l.Epoch > 1 {
			a.Took = l.History[len(l.History)-1].Durations
		}
		for _, h := range known.Hosts {
			a.Learned = a.Learned || h.DetectionTimeout != 0
		}
		return nil
	})
	return a, err
}
