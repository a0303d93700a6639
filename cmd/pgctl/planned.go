package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func startPlannedCommand() *command {
	return clientCommand(&command{
		Name: "start", ArgsUsage: "CLUSTER", Usage: "let a cluster's pending work begin outside its window",
		Description: withExamples("The work still waits for a free worker.", "pgctl operation start shop"),
		Effect:      disrupts,
		Timeout:     longWaitTimeout,
		Prints:      []any{api.ChangeResult{}},
	}, startPlanned)
}

func continuePlannedCommand() *command {
	const effect = "dismiss the failure in %s, and let the other clusters continue"
	return maintenanceCommand(api.MaintenanceContinue, effect, &command{
		Name: "continue", Usage: "dismiss a cluster's failure, so that the other clusters continue",
		Description: withExamples("CLUSTER is the one in which the change failed. It is not repaired by this command.",
			"pgctl operation continue shop"),
	})
}

func startPlanned(ctx context.Context, s *session, args []string) error {
	effect := "begin the pending restarts and upgrades of " + args[0] + " now, which disconnects clients"
	out, err := s.request(ctx, s.maintenance(args[0], effect, api.MaintenanceRequest{Action: api.MaintenanceStart}))
	if err != nil || !s.waits() {
		return err
	}

	if out.Operation != 0 {
		if err := s.await(ctx, out.Operation); err != nil {
			return err
		}
	}
	return s.awaitManifest(ctx, args[0], out.Index)
}

// listPlanned prints the planned work of a cluster, or of all if cluster is empty.
func (s *session) listPlanned(ctx context.Context, cluster string) error {
	list, err := s.clusterStatuses(ctx, cluster)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(c api.ClusterStatus) bool {
		m := c.Maintenance
		return m == nil || (len(m.Pending) == 0 && !m.Running && m.Failure == "")
	})

	return s.print(list, func(w io.Writer) {
		if len(list) == 0 {
			fmt.Fprintln(w, "nothing is pending")
			return
		}
		fmt.Fprintln(w, "CLUSTER\tPENDING\tSTATE")
		for _, c := range list {
			m := c.Maintenance
			rowf(w, "%s\t%s\t%s\n", c.Name, orDash(strings.Join(m.Pending, "; ")), m.Summary)
		}
	})
}

func (s *session) clusterStatuses(ctx context.Context, cluster string) ([]api.ClusterStatus, error) {
	if cluster == "" {
		all, err := s.api.Statuses(ctx, client.ReadOptions{})
		return all.Clusters, err
	}
	one, err := s.api.Status(ctx, cluster, client.ReadOptions{})
	return []api.ClusterStatus{one.ClusterStatus}, err
}

// printMaintenance prints the part of pgctl status about planned work.
func printMaintenance(w io.Writer, cluster string, m *api.MaintenanceStatus) {
	if m == nil {
		return
	}
	fmt.Fprintf(w, "  maintenance: %s\n", m.Summary)
	for _, work := range m.Pending {
		fmt.Fprintf(w, "    pending      %s\n", work)
	}
	if hint := m.Hint(cluster); hint != "" {
		fmt.Fprintf(w, "    hint         %s\n", hint)
	}
}

// startNow lets the pending work of a cluster begin outside its maintenance window. If only is empty, that
// applies to all kinds of work.
func (s *session) startNow(ctx context.Context, cluster string, only model.Work) (api.ChangeResult, error) {
	return s.api.RequestMaintenance(ctx, cluster, api.MaintenanceRequest{Action: api.MaintenanceStart, Work: only})
}
