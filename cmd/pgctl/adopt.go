package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func adoptCommand() *command {
	return clientCommand(&command{
		Name: "adopt", ArgsUsage: "NEW-CLUSTER", Usage: "take over a Patroni cluster or a plain server where it runs",
		Description: withExamples(
			"Shows the manifest, what would change and what is at risk today, and asks. Each server is restarted\n"+
				"once; nothing is copied and no standby is promoted. Port, logins and durability stay. After a\n"+
				"failure the former owner runs the cluster again, and pgctl release gives it back at any time.\n"+
				"Ctrl-C only stops watching; repeat the command to go on.",
			"pgctl adopt shop --patroni http://pg1:8008 --dry-run",
			"pgctl adopt shop --patroni http://pg1:8008 --team acme",
			"pgctl adopt wiki --host db-1 --data-dir /var/lib/postgresql/15/main"),
		Effect:  disrupts,
		Timeout: defaultCutoverTimeout,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "patroni", Usage: "`URL` of the REST API of any member"},
			hostFlag("`HOST` of a server without Patroni"),
			&cli.StringFlag{Name: "data-dir", Usage: "`DIR` with the data of that server"},
			teamFlag("`TEAM` that owns the cluster"),
			fileFlag("use the edited manifest of a dry run in `FILE`"),
		},
		Prints: []any{api.AdoptionPlan{}},
	}, adopt)
}

func adopt(ctx context.Context, s *session, args []string) error {
	if s.IsSet("patroni") == s.IsSet("host") || s.IsSet("host") != s.IsSet("data-dir") {
		return usageError("give either --patroni URL, or --host HOST and --data-dir DIR")
	}
	request := api.AdoptionRequest{
		Name:    args[0],
		Team:    s.String("team"),
		Patroni: s.String("patroni"),
		Host:    s.String("host"),
		DataDir: s.String("data-dir"),
	}
	if s.IsSet("file") {
		text, err := os.ReadFile(s.String("file"))
		if err != nil {
			return err
		}
		request.Manifest = string(text)
	}

	plan, err := s.planAdoption(ctx, request)
	if err != nil {
		return err
	}
	if err := s.print(plan, func(w io.Writer) { printAdoptionPlan(w, plan) }); err != nil {
		return err
	}
	if err := api.RefusalOf("adopted", plan.Refusals); err != nil {
		return err
	}

	if plan.Operation != 0 {
		return s.followEarlier(ctx, plan.Operation)
	}
	if s.endsWithPlan() {
		return nil
	}
	if err := s.confirm("restart each server under pgctl, which ends all sessions"); err != nil {
		return err
	}

	plan, err = s.api.Adopt(ctx, request)
	if err := s.noteAccepted(plan, err); err != nil {
		return err
	}
	return s.follow(ctx, plan.Operation)
}

// planAdoption offers to start a stopped server, since only a running one can be examined.
func (s *session) planAdoption(ctx context.Context, request api.AdoptionRequest) (api.AdoptionPlan, error) {
	s.slowNotice.Stop()
	s.slowNotice = startNotice(s.App.ErrWriter, "examining the servers ...")

	request.DryRun = true
	plan, err := s.api.Adopt(ctx, request)
	if err != nil || !plan.NeedsRecovery || len(plan.Refusals) > 0 || s.Bool("dry-run") {
		return plan, err
	}

	if err := s.confirm("start PostgreSQL in " + request.DataDir + ", and let it recover"); err != nil {
		return plan, err
	}
	s.noteChange(true)
	request.Recover = true
	return s.api.Adopt(ctx, request)
}

// printAdoptionPlan prints the manifest with the rest as comments, so that the output can be edited for --file.
func printAdoptionPlan(w io.Writer, plan api.AdoptionPlan) {
	printMembers(w, "# ", plan.Owner.Members)
	for _, text := range plan.Risks {
		fmt.Fprintf(w, "# at risk today: %s\n", text)
	}
	for _, c := range plan.Changes {
		fmt.Fprintf(w, "# change: %s: %q -> %q", c.Subject, c.Before, c.After)
		if len(c.Hosts) < len(plan.Owner.Members) {
			fmt.Fprint(w, " on ", strings.Join(c.Hosts, ", "))
		}
		fmt.Fprintln(w)
	}
	for _, text := range plan.Warnings {
		fmt.Fprintf(w, "# warning: %s\n", text)
	}
	for _, text := range plan.Untried {
		fmt.Fprintf(w, "# not tried: %s\n", text)
	}
	fmt.Fprint(w, plan.Manifest)
}

func printMembers(w io.Writer, prefix string, members []model.Member) {
	role := "primary"
	for _, m := range members {
		fmt.Fprintf(w, "%s%s: %s on %s", prefix, role, m.Instance, m.Host)
		if m.DataDir != "" {
			fmt.Fprintf(w, ", %s", m.DataDir)
		}
		fmt.Fprintln(w)
		role = "standby"
	}
}

func releaseCommand() *command {
	return clientCommand(&command{
		Name: "release", ArgsUsage: "CLUSTER", Usage: "give a cluster back to Patroni, or leave it as plain PostgreSQL",
		Description: withExamples(
			"A cluster that came from Patroni returns there. Any other becomes plain replicating PostgreSQL under\n"+
				"systemd, without failover. Each instance is restarted once and keeps its data, and pgctl forgets the\n"+
				"cluster. Ctrl-C only stops watching; repeat the command to go on.",
			"pgctl release shop --dry-run",
			"pgctl release shop --plain"),
		Effect:  disrupts,
		Timeout: defaultCutoverTimeout,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "plain", Usage: "leave plain PostgreSQL, even if the cluster came from Patroni"},
		},
		Prints: []any{api.ReleasePlan{}},
	}, releaseCluster)
}

func releaseCluster(ctx context.Context, s *session, args []string) error {
	plan, err := s.api.Release(ctx, args[0], api.ReleaseRequest{Plain: s.Bool("plain"), DryRun: true})
	if err != nil {
		return err
	}
	if err := s.print(plan, func(w io.Writer) { printReleasePlan(w, plan) }); err != nil {
		return err
	}
	if err := api.RefusalOf("released", plan.Refusals); err != nil {
		return err
	}

	if plan.Operation != 0 {
		return s.followEarlier(ctx, plan.Operation)
	}
	if s.endsWithPlan() {
		return nil
	}
	if err := s.confirm("restart each instance outside pgctl, which ends all sessions"); err != nil {
		return err
	}

	plan, err = s.api.Release(ctx, args[0], api.ReleaseRequest{Plain: s.Bool("plain")})
	if err := s.noteAccepted(plan, err); err != nil {
		return err
	}
	return s.follow(ctx, plan.Operation)
}

func printReleasePlan(w io.Writer, plan api.ReleasePlan) {
	if plan.Operation != 0 && len(plan.Members) == 0 {
		fmt.Fprintln(w, "the cluster has been released already")
		return
	}

	if plan.Scope != "" {
		fmt.Fprintf(w, "new owner: Patroni, as %s\n", plan.Scope)
	} else {
		fmt.Fprintln(w, "new owner: none; plain PostgreSQL")
	}
	printMembers(w, "", plan.Members)
	for _, text := range plan.Warnings {
		fmt.Fprintf(w, "warning: %s\n", text)
	}
}
