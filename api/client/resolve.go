package client

import (
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Prefixes that tell [Client.Resolve] what a name stands for. A cluster may be called shop-1, like an instance of shop.
const (
	ClusterPrefix  = "cluster/"
	InstancePrefix = "instance/"
)

// Subject is a cluster, or one of its instances.
type Subject struct {
	api.ClusterDetail
	Instance string // empty for the whole cluster
}

// InstanceOrPrimary returns the name of the instance or, for a whole cluster, of its primary. It fails with
// model.CodeUnavailable if there is no primary.
func (s Subject) InstanceOrPrimary() (string, error) {
	if s.Instance != "" {
		return s.Instance, nil
	}
	for _, i := range s.Instances {
		if s.Leadership != nil && i.Incarnation == s.Leadership.Primary {
			return i.Name, nil
		}
	}
	return "", model.Errorf(model.CodeUnavailable, "cluster %s has no primary", s.Cluster.Name)
}

// Resolve finds the cluster or instance with a name, which may begin with ClusterPrefix or InstancePrefix. It fails
// with model.CodeNotFound if the caller sees neither, and with model.CodeInvalid if it sees both. It needs no Raft
// quorum, and no response from the instance's host.
func (c *Client) Resolve(ctx context.Context, name string) (Subject, error) {
	if instance, ok := strings.CutPrefix(name, InstancePrefix); ok {
		return c.ResolveInstance(ctx, instance)
	}

	name, onlyCluster := strings.CutPrefix(name, ClusterPrefix)
	if name == "" {
		return Subject{}, model.Errorf(model.CodeInvalid, "the name of the cluster is missing")
	}
	cluster, err := c.Cluster(ctx, name, ReadOptions{})
	if onlyCluster || !isInstanceName(name) || (err != nil && model.CodeOf(err) != model.CodeNotFound) {
		return Subject{ClusterDetail: cluster}, err
	}

	isCluster := err == nil
	instance, err := c.ResolveInstance(ctx, name)
	switch {
	case isCluster && err == nil:
		return Subject{}, model.Errorf(model.CodeInvalid, "%s is both a cluster and an instance of %s",
			name, instance.Cluster.Name).WithHint("write %s or %s", ClusterPrefix+name, InstancePrefix+name)
	case isCluster && model.CodeOf(err) == model.CodeNotFound:
		return Subject{ClusterDetail: cluster}, nil
	}
	return instance, err
}

// ResolveInstance is like [Client.Resolve] for a name that can only mean an instance. It also fails like
// [Client.ClusterOf].
func (c *Client) ResolveInstance(ctx context.Context, name string) (Subject, error) {
	cluster, err := c.ClusterOf(ctx, name)
	if err != nil {
		return Subject{}, err
	}
	if !slices.ContainsFunc(cluster.Instances, func(i api.InstanceDetail) bool { return i.Name == name }) {
		return Subject{}, model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", cluster.Cluster.Name, name).
			WithHint("pgctl show %s lists the instances", cluster.Cluster.Name)
	}
	return Subject{ClusterDetail: cluster, Instance: name}, nil
}

// ClusterOf returns the cluster or follower that an instance belongs or has belonged to. It fails with
// model.CodeInvalid if no instance can have that name, and with model.CodeNotFound if there is no such cluster.
func (c *Client) ClusterOf(ctx context.Context, instance string) (api.ClusterDetail, error) {
	if !isInstanceName(instance) {
		return api.ClusterDetail{}, model.Errorf(model.CodeInvalid, "%q is not the name of an instance", instance).
			WithHint("pgctl show CLUSTER lists the instances")
	}

	base, ordinal := model.SplitInstanceName(instance)
	cluster, err := c.Cluster(ctx, base, ReadOptions{})
	if err != nil || cluster.Cluster.HasOrdinal(ordinal) {
		return cluster, err
	}

	follower, err := c.Cluster(ctx, model.FollowerOf(base), ReadOptions{})
	if model.CodeOf(err) == model.CodeNotFound {
		return cluster, nil
	}
	return follower, err
}

func isInstanceName(name string) bool {
	base, ordinal := model.SplitInstanceName(name)
	return base != "" && model.InstanceName(base, ordinal) == name
}
