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

// Resolve finds the cluster or instance with a name, which may begin with ClusterPrefix or InstancePrefix. It fails with
// model.CodeNotFound if the caller sees neither, and with model.CodeInvalid if it sees both. It needs no Raft quorum,
// and no response from the instance's host.
func (c *Client) Resolve(ctx context.Context, name string) (Subject, error) {
	if strings.HasPrefix(name, InstancePrefix) {
		return c.ResolveInstance(ctx, name)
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

// ResolveInstance is like [Client.Resolve] for a name that can only mean an instance. It fails with model.CodeInvalid
// if no instance can have that name.
func (c *Client) ResolveInstance(ctx context.Context, name string) (Subject, error) {
	name = strings.TrimPrefix(name, InstancePrefix)
	if !isInstanceName(name) {
		return Subject{}, model.Errorf(model.CodeInvalid, "%q is not the name of an instance", name).
			WithHint("pgctl show CLUSTER lists the instances")
	}

	base, _ := model.SplitInstanceName(name)
	var known []string
	for _, cluster := range []string{base, model.FollowerOf(base)} {
		detail, err := c.Cluster(ctx, cluster, ReadOptions{})
		if err != nil && model.CodeOf(err) != model.CodeNotFound {
			return Subject{}, err
		}

		for _, i := range detail.Instances {
			known = append(known, i.Name)
		}
		if slices.Contains(known, name) {
			return Subject{ClusterDetail: detail, Instance: name}, nil
		}
	}

	if len(known) == 0 {
		return Subject{}, model.Errorf(model.CodeNotFound, "no cluster has an instance %q", name).
			WithHint("pgctl list shows all clusters")
	}
	return Subject{}, model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", base, name).
		WithHint("name one of its instances: %s", strings.Join(known, ", "))
}

func isInstanceName(name string) bool {
	base, ordinal := model.SplitInstanceName(name)
	return base != "" && model.InstanceName(base, ordinal) == name
}
