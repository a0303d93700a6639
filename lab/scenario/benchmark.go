package scenario

import (
	"context"
	"errors"
	"strconv"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// This file exposes the cluster under test to lab/compare, which injects its own faults.

// ResetCluster replaces the cluster under test with a new one of three instances on hosts that are not Raft
// servers, and waits until it is healthy. It fails if a step does not succeed within a minute; the next call deletes
// a cluster that was left unhealthy.
func (env *Env) ResetCluster(ctx context.Context) error {
	return env.createCluster(ctx, clusterSpec{placement: onDataHosts, size: 3})
}

// ResetClusterWithAddresses is like ResetCluster, but the cluster also has a virtual IP and a DNS name. All hosts
// that are not Raft servers must be in data center a. It returns the DNS zone and its servers, as host:port. It also
// fails if the address pool or the zone cannot be stored.
func (env *Env) ResetClusterWithAddresses(ctx context.Context) (zone string, servers []string, err error) {
	zone = "db.internal"
	if err := errors.Join(env.waitForHosts(ctx), env.ensureVirtualIPPool(ctx)); err != nil {
		return "", nil, err
	}
	if _, err := env.api.PutSetting(ctx, "db_hosted_zone", []byte(strconv.Quote(zone)), nil); err != nil {
		return "", nil, err
	}

	spec := clusterSpec{placement: onDataHosts, size: 3, extra: "  enableMasterLoadBalancer: true\n"}
	return zone, env.dnsServers(), env.createCluster(ctx, spec)
}

// Primary returns the primary's host and a shell glob for its data directory. It fails at once if the API does not
// answer or the cluster has no primary.
func (env *Env) Primary(ctx context.Context) (hosts.Host, string, error) {
	s, err := env.observe(ctx)
	if err == nil && s.primary.name == "" {
		err = errors.New("the cluster has no primary")
	}
	return s.primary.host, "/var/lib/pgctl/instances/" + s.primary.name + "/*/pgdata", err
}

// Switchover requests a switchover to any standby. It does not wait for completion. It returns the error of
// client.Client.Switchover.
func (env *Env) Switchover(ctx context.Context) error {
	_, err := env.api.Switchover(ctx, env.cluster, api.PromotionRequest{})
	return err
}

// FailoverStats is pgctl's own account of the faults so far.
type FailoverStats struct {
	Durations model.FailoverDurations // of the last change of primary
}

// FailoverStats returns the statistics of the cluster under test. It fails if the API does not return the cluster
// within a minute.
func (env *Env) FailoverStats(ctx context.Context) (a FailoverStats, err error) {
	err = env.poll(ctx, "failover statistics", func(ctx context.Context) error {
		s, err := env.observe(ctx)
		if err != nil {
			return err
		}
		if l := s.detail.Leadership; l != nil && l.Epoch > 1 {
			a.Durations = l.History[len(l.History)-1].Durations
		}
		return nil
	})
	return a, err
}
