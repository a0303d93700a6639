package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func nowFlag() cli.Flag {
	return &cli.BoolFlag{Name: "now", Usage: "do not wait for a maintenance window"}
}

func rolloutCommand() *command {
	return &command{
		Name: "rollout", Usage: "list, start or continue planned restarts and upgrades",
		Description: "Planned work begins in a cluster's maintenance window, in as many clusters at a time as the\n" +
			"setting workers allows. If a change fails in one cluster, it is held back in the others.",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "list", Usage: "list the clusters whose planned work is pending, running or has failed",
			}, listRollouts),
			clientCommand(&command{
				Name: "start", ArgsUsage: "NAME", Usage: "let a cluster's pending work begin outside its window",
				Description: withExamples("The work still waits for a free worker.", "pgctl rollout start shop --wait"),
				Flags:       waitFlags(defaultWaitTimeout),
			}, startRollout),
			maintenanceCommand("continue", "dismiss a cluster's failure, so that the other clusters continue",
				withExamples("NAME is the cluster in which the change failed. It is not repaired by this command.",
					"pgctl rollout continue shop"),
				api.MaintenanceRequest{Action: api.MaintenanceContinue}),
		},
	}
}

func startRollout(ctx context.Context, s *session, args []string) error {
	out, err := s.startNow(ctx, args[0], "")
	if err := s.printChanged(out, err); err != nil || !s.Bool("wait") {
		return err
	}

	if out.Operation != 0 { // a restart
		if err := s.await(ctx, out.Operation); err != nil {
			return err
		}
	}
	return s.awaitManifest(ctx, args[0], out.Index)
}

func listRollouts(ctx context.Context, s *session, _ []string) error {
	out, err := s.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	list := slices.DeleteFunc(out.Clusters, func(c api.ClusterStatus) bool {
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
			fmt.Fprintf(w, "%s\t%s\t%s\n", c.Name, orDash(strings.Join(m.Pending, "; ")), m.Summary)
		}
	})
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
