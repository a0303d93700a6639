package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func statusCommand() *command {
	return selectingCommand(&command{
		Name: "status", ArgsUsage: "[CLUSTER]", Usage: "show cluster health, problems and suggested fixes",
		Description: withExamples(
			"Exits with status 0 if healthy, 3 if degraded or being created, and 4 if down. The worst of the\n"+
				"clusters shown decides, and none counts as healthy while a Raft server is missing. A warning\n"+
				"changes nothing. Any daemon gives the view of the Raft leader, or says that its own is partial.\n\n"+
				"Of more than ten clusters, it shows those that need attention, and counts the others.",
			"pgctl status",
			"pgctl status --team acme",
			"pgctl status -l env=prod --all",
			"pgctl status shop -o json"),
		Flags:  []cli.Flag{allFlag("show each cluster, however many there are")},
		Prints: []any{api.StatusResponse{}, api.Statuses{}},
	}, showStatus)
}

// showStatus prints the health of one or all clusters and derives the exit status from the worst.
func showStatus(ctx context.Context, s *session, args []string) error {
	var list []api.ClusterStatus
	var value any
	var installation *api.InstallationStatus
	var raft []api.Problem
	if len(args) == 1 {
		out, err := s.api.Status(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}
		list = []api.ClusterStatus{out.ClusterStatus}
		value = out
		raft = out.Raft
	} else {
		out, err := s.api.Statuses(ctx, client.ReadOptions{})
		if err != nil {
			return err
		}
		list = out.Clusters
		value = out
		installation = out.Installation
		raft = out.Raft
	}

	err := s.print(value, func(w io.Writer) {
		printPartial(w, list, installation)
		switch {
		case len(list) == 0 && s.selector() != "":
			fmt.Fprintln(w, "no cluster has that health")
		case len(list) > maxShownClusters && !s.Bool("all"):
			printFleet(w, list)
		default:
			printStatus(w, list)
		}
		printInstallation(w, installation)
		if installation == nil {
			printRaft(w, raft)
		}
	})
	if err != nil {
		return err
	}

	worst := api.LevelHealthy
	if installation != nil {
		worst = installation.Health
	}
	if len(raft) > 0 || s.noQuorum.Load() {
		worst = api.LevelDegraded
	}
	for _, c := range list {
		if c.Health.Worse(worst) {
			worst = c.Health
		}
	}

	switch worst {
	case api.LevelDown:
		return exitError(exitDown)
	case api.LevelDegraded, api.LevelCreating:
		return exitError(exitDegraded)
	}
	return nil
}

// printPartial says if the status is not that of the Raft leader. i may be nil.
func printPartial(w io.Writer, list []api.ClusterStatus, i *api.InstallationStatus) {
	var reason string
	if len(list) > 0 {
		reason = list[0].Partial
	} else if i != nil {
		reason = i.Partial
	}

	if reason != "" {
		fmt.Fprintf(w, "partial view: %s\n", reason)
	}
}

func printRaft(w io.Writer, problems []api.Problem) {
	for _, p := range problems {
		fmt.Fprintf(w, "\nservers: %s: %s\n", p.Level, p.Message)
		printDiagnosis(w, p)
	}
}

// printStatus prints each cluster's health. For several clusters it ends with totals, and explains an unreachable host
// there instead of once per cluster.
func printStatus(w io.Writer, list []api.ClusterStatus) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no clusters; create one with pgctl apply -f FILE")
		fmt.Fprintln(w, "if these hosts replace lost ones, recover first: pgctl explain all-hosts-are-lost")
	}

	several := len(list) > 1
	for _, c := range list {
		printClusterStatus(w, c, several)
	}

	if several {
		printTotals(w, list)
	}
}

// printClusterStatus prints the health of a cluster. Among several, it leaves an unreachable host to printTotals.
func printClusterStatus(w io.Writer, c api.ClusterStatus, several bool) {
	fmt.Fprintf(w, "%s: %s: %s\n", c.Name, c.Health, c.Summary)
	for n, p := range c.Problems {
		if n > 0 || p.Level == api.LevelWarning { // otherwise it is the summary
			fmt.Fprintf(w, "  %s: %s\n", p.Level, untrusted.Line(p.Message))
		}
		if !several || !p.SilentHost {
			printDiagnosis(w, p)
		}
	}
	if c.Waiting != "" {
		fmt.Fprintf(w, "  controller: %s\n", untrusted.Line(c.Waiting))
	}
	for _, p := range c.Activity {
		fmt.Fprintf(w, "  in progress: %s\n", p.Message)
	}

	if c.Backups != "" || c.Health != api.LevelStopped {
		fmt.Fprintf(w, "  backups: %s\n", cmp.Or(c.Backups, noBackups))
	}
	if !several && c.Backups != "" {
		printNextRuns(w, c.NextRuns)
	}
	for _, slot := range c.Slots {
		fmt.Fprintf(w, "  slot %s\n", slot.Describe())
	}
	for _, r := range c.PubSub {
		fmt.Fprintf(w, "  %s\n", r.Describe())
	}
	printFullestDisk(w, c.Disks)
	if c.Volumes != "" {
		fmt.Fprintf(w, "  volumes: %s\n", c.Volumes)
	}

	printMaintenance(w, c.Name, c.Maintenance)
	for _, note := range c.Notes {
		fmt.Fprintf(w, "  note: %s\n", note)
	}
}

func printNextRuns(w io.Writer, runs []api.NextRun) {
	var parts []string
	for _, run := range runs {
		when := "now"
		if !run.At.IsZero() {
			when = run.At.Format(time.RFC3339)
		}
		if run.Repository == model.SecondRepository {
			when += " (second repository)"
		}
		parts = append(parts, fmt.Sprintf("%s %s", run.Kind, when))
	}

	if len(parts) > 0 {
		fmt.Fprintf(w, "  next: %s\n", strings.Join(parts, ", "))
	}
}

func printFullestDisk(w io.Writer, disks []api.InstanceDisk) {
	if len(disks) > 0 {
		d := disks[0]
		fmt.Fprintf(w, "  fullest disk: %s on %s, %s\n", untrusted.Line(d.Usage.Mount), d.Host, d.Usage.Describe())
	}
}

// printInstallation prints the health of what belongs to no cluster, if it needs attention. i may be nil.
func printInstallation(w io.Writer, i *api.InstallationStatus) {
	if i == nil || len(i.Problems)+len(i.Notes) == 0 {
		return
	}

	fmt.Fprintf(w, "\ninstallation: %s\n", i.Health)
	for _, p := range i.Problems {
		fmt.Fprintf(w, "  %s: %s\n", p.Level, p.Message)
		printDiagnosis(w, p)
	}
	fmt.Fprintf(w, "  snapshots: %s\n", i.Snapshots)
	for _, note := range i.Notes {
		fmt.Fprintf(w, "  note: %s\n", note)
	}
}

func printDiagnosis(w io.Writer, p api.Problem) {
	if p.Reason != "" {
		fmt.Fprintf(w, "    cause        %s\n", untrusted.Line(p.Reason))
	}
	if len(p.WaitingFor) > 0 {
		var places []string
		for _, place := range p.WaitingFor {
			places = append(places, place.String())
		}
		fmt.Fprintf(w, "    waiting for  %s\n", strings.Join(places, "; "))
	}
	if p.Hint != "" {
		fmt.Fprintf(w, "    fix          %s\n", p.Hint)
	}
	if p.Command != "" {
		fmt.Fprintf(w, "    run          %s\n", untrusted.Line(p.Command))
	}
	if p.Runbook != "" {
		fmt.Fprintf(w, "    runbook      %s\n", p.Runbook)
	}
}
