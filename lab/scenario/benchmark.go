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
func (env *Env) ResetCluster(ctx context.Context) error {
	return env.createCluster(ctx, clusterSpec{placement: onDataHosts, size: 3})
}

// Primary returns the primary's host and a shell glob for its data directory.
func (env *Env) Primary(ctx context.Context) (hosts.Host, string, error) {
	s, err := env.observe(ctx)
	if err == nil && s.primary.name == "" {
		err = errors.New("the cluster has no primary")
	}
	return s.primary.host, "/var/lib/pgctl/instances/" + s.primary.name + "/*/pgdata", err
}

// Switchover requests a switchover to any standby. It does not wait for completion.
func (env *Env) Switchover(ctx context.Context) error {
	_, err := env.api.Switchover(ctx, env.cluster, "")
	return err
}

// FailoverStats is pgctl's own account of the faults so far.
type FailoverStats struct {
	Durations model.FailoverDurations // of the last change of primary
	Adapted   bool                    // a host's detection timeout was adjusted, which affects later runs
}

// FailoverStats returns the statistics of the cluster under test.
func (env *Env) FailoverStats(ctx context.Context) (a FailoverStats, err error) {
	err = env.poll(ctx, "failover statistics", func(ctx context.Context) error {
		s, clusterErr := env.observe(ctx)
		known, hostsErr := env.api.Hosts(ctx, client.ReadOptions{Consistent: true})
		if err := errors.Join(clusterErr, hostsErr); err != nil {
			return err
		}
		if l := s.detail.Leadership; l != nil && l.Epoch > 1 {
			a.Durations = l.History[len(l.History)-1].Durations
		}
		for _, h := range known.Hosts {
			a.Adapted = a.Adapted || h.DetectionTimeout != 0
		}
		return nil
	})
	return a, err
}
