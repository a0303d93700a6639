package main

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func hostDrainCommand() *command {
	return clientCommand(&command{
		Name: "drain", ArgsUsage: "HOST", Usage: "move a host's instances to other hosts",
		Description: withExamples(
			"Clones each instance to another host before removing it; primaries switch over. The old\n"+
				"data directories are kept. If no host can take an instance, it stays, and the plan\n"+
				"shows the reason. A switchover waits for the cluster's maintenance window.\n"+
				"In both cases the exit status is 11.",
			"pgctl host drain db-3",
			"pgctl host drain db-3 --now --yes"),
		Effect:  disrupts,
		Timeout: longWaitTimeout,
		Flags:   []cli.Flag{nowFlag()},
		Prints:  []any{api.ChangeResult{}},
	}, drainHost)
}

func hostUndrainCommand() *command {
	return clientCommand(&command{
		Name: "undrain", ArgsUsage: "HOST", Usage: "allow instances on a drained host again",
		Description: withExamples(
			"Instances that have left do not move back.",
			"pgctl host undrain db-3"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, changeAction("allow instances on %s again", (*client.Client).Undrain))
}

func drainHost(ctx context.Context, s *session, args []string) error {
	host := args[0]
	out, err := s.request(ctx, change{
		effect: "move all instances off " + host + ", and disrupt connected applications with each switchover",
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.Drain(ctx, host) },
	})
	if err != nil {
		return err
	}
	if len(out.Plan) == 0 { // which would have named them
		for _, cluster := range slices.Sorted(maps.Keys(out.Staying)) {
			s.progressf("warning: %s cannot leave %s: %s", cluster, host, out.Staying[cluster])
		}
	}
	postponed, err := s.postponedSwitchovers(ctx, host)
	if err != nil {
		return err
	}

	waiting := slices.Sorted(maps.Keys(postponed))
	if !s.Bool("now") {
		for _, cluster := range waiting {
			s.progressf("%s: the switchover %s; use --now to override", cluster, postponed[cluster].Message)
		}
	} else if len(waiting) > 0 {
		if err := s.startSwitchovers(ctx, waiting, out.Changed); err != nil {
			return err
		}
	}

	if !s.waits() {
		return nil
	}
	return s.waiter().Drained(ctx, host, out.Index, func(ctx context.Context) error { return s.checkWindows(ctx, host) })
}

// checkWindows fails with model.ErrPending if a drain cannot end before a window opens.
func (s *session) checkWindows(ctx context.Context, host string) error {
	postponed, err := s.postponedSwitchovers(ctx, host)
	if err != nil || len(postponed) == 0 || s.Bool("now") {
		return err
	}
	return model.Pendingf("the drain of %s waits for the maintenance window of %s",
		host, strings.Join(slices.Sorted(maps.Keys(postponed)), ", ")).
		WithHint("it continues by itself; to switch over at once, run pgctl host drain %s --now", host)
}

// postponedSwitchovers returns the clusters that have their primary on host and are outside their maintenance window.
func (s *session) postponedSwitchovers(ctx context.Context, host string) (map[string]*model.Wait, error) {
	all, err := s.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return nil, err
	}
	hosts, err := s.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return nil, err
	}

	clusters := map[string]*model.Wait{}
	for _, c := range all.Clusters {
		isHere := func(h api.HostDetail) bool { return h.Name == host && slices.Contains(h.Instances, c.Primary) }
		wait := c.Maintenance.WindowWait()
		if wait != nil && slices.ContainsFunc(hosts.Hosts, isHere) {
			clusters[c.Name] = wait
		}
	}
	return clusters, nil
}

// startSwitchovers overrides the windows of clusters. If the host was draining already, nobody has confirmed that yet.
func (s *session) startSwitchovers(ctx context.Context, clusters []string, confirmed bool) error {
	if s.Bool("dry-run") {
		s.noteChange(true)
		return nil
	}
	if !confirmed {
		if err := s.confirm("switch over " + strings.Join(clusters, ", ") + " outside the maintenance window"); err != nil {
			return err
		}
	}

	for _, cluster := range clusters {
		out, err := s.startNow(ctx, cluster, model.WorkRestart)
		if err != nil {
			return err
		}
		s.noteChange(out.Changed)
	}
	return nil
}
