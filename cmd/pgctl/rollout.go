package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func rolloutGroup() *command {
	g := group("rollout", "follow, pause, continue or take back a change of many clusters",
		listRolloutsCommand(), showRolloutCommand(), waitRolloutCommand(),
		pauseRolloutCommand(), continueRolloutCommand(), cancelRolloutCommand(),
		revertRolloutCommand())
	g.Description = "A change of a class, a commit, a minor upgrade and a restart of many clusters roll out in waves.\n" +
		"See pgctl explain guides/rollouts."
	return g
}

func listRolloutsCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list the unfinished rollouts, and the last 20",
		Description: withExamples("The one that has changed last is last.", "pgctl rollout list"),
		Prints:      []any{[]model.FleetRollout{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		out, err := s.api.Rollouts(ctx)
		if err != nil {
			return err
		}
		return s.print(out.Rollouts, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tWORK\tPHASE\tCREATED\tPROGRESS")
			for _, r := range out.Rollouts {
				rowf(w, "%s\t%s\t%s\t%s\t%s\n", r.Name, r.Work, r.Phase, formatTime(r.Created), r.Progress())
			}
		})
	})
}

func showRolloutCommand() *command {
	return clientCommand(&command{
		Name: "show", ArgsUsage: "ROLLOUT", Usage: "show the waves of a rollout, and the evidence that has halted it",
		Description: withExamples("The name of a class or git source stands for its latest rollout.",
			"pgctl rollout show gold"),
		Prints: []any{model.FleetRollout{}},
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.Rollout(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}
		return s.print(out.Rollout, func(w io.Writer) { printRollout(w, out.Rollout) })
	})
}

func waitRolloutCommand() *command {
	return clientCommand(&command{
		Name: "wait", ArgsUsage: "ROLLOUT", Usage: "follow a rollout; the exit status is 0 if it gets done",
		Description: withExamples("The exit status is 11 if it is paused, or waits for maintenance windows.",
			"pgctl rollout wait gold"),
		Flags:  []cli.Flag{timeoutFlag(longWaitTimeout)},
		Prints: []any{model.FleetRollout{}},
	}, func(ctx context.Context, s *session, args []string) error {
		r, err := s.waiter().Rollout(ctx, args[0])
		if r.Name == "" {
			return err
		}
		return cmp.Or(s.print(r, func(w io.Writer) { printRollout(w, r) }), err)
	})
}

func pauseRolloutCommand() *command {
	return steerCommand(&command{
		Name: "pause", Usage: "let a rollout change no further cluster",
		Description: withExamples("A restart that has begun is completed.", "pgctl rollout pause gold"),
	})
}

func continueRolloutCommand() *command {
	return steerCommand(&command{
		Name: "continue", Usage: "continue a paused rollout, or a halted one despite its evidence",
		Description: withExamples("The clusters that have halted it are excused. The others are still watched.",
			"pgctl rollout continue gold"),
		Timeout: longWaitTimeout,
	})
}

func cancelRolloutCommand() *command {
	return steerCommand(&command{
		Name: "cancel", Usage: "end a rollout of restarts",
		Description: withExamples("A restart that has begun is completed.", "pgctl rollout cancel restart-1234"),
	})
}

// steerCommand completes a command that is named for its action on a rollout. With a Timeout, it follows the rollout.
func steerCommand(c *command) *command {
	c.ArgsUsage = "ROLLOUT"
	c.Effect = modifies
	c.Prints = []any{model.FleetRollout{}}
	return clientCommand(c, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.SteerRollout(s.orDryRun(ctx), args[0], c.Name)
		if err != nil {
			return err
		}

		s.noteChange(out.Changed)
		r := out.Rollout
		verb := "is"
		if s.Bool("dry-run") {
			verb = "would be"
		}
		err = s.print(r, func(w io.Writer) { fmt.Fprintf(w, "rollout %s %s %s\n", r.Name, verb, r.Phase) })
		if err != nil || c.Timeout == 0 || s.Bool("dry-run") {
			return err
		}
		return s.followRollout(ctx, r.Name)
	})
}

func revertRolloutCommand() *command {
	return clientCommand(&command{
		Name: "revert", ArgsUsage: "ROLLOUT", Usage: "take the change of a class back",
		Description: withExamples(
			"Gives the class its earlier version, and all clusters that had got the change get that at once.\n"+
				"To take a commit back, revert it in git.",
			"pgctl rollout revert gold"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Prints:  []any{[]api.ClassPlan{}},
	}, revertRollout)
}

func revertRollout(ctx context.Context, s *session, args []string) error {
	named, err := s.api.Rollout(ctx, args[0], client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	plan, err := s.api.RevertRollout(client.DryRun(ctx), named.Rollout.Name)
	if err != nil {
		return err
	}
	err = s.print(plan.Classes, func(w io.Writer) { printClassPlans(w, plan.Classes) })
	if err != nil || s.endsWithPlan() {
		return err
	}
	if err := s.confirmDisruption(membersOf(plan.Classes)); err != nil {
		return err
	}

	out, err := s.api.RevertRollout(ctx, named.Rollout.Name)
	if err := s.noteAccepted(out.Classes, err); err != nil {
		return err
	}
	return s.followClassChanges(ctx, out.Classes)
}

// restartSelected restarts the selected clusters in waves.
func (s *session) restartSelected(ctx context.Context) error {
	if s.IsSet("at") || s.Bool("cancel") || s.Bool("pending") {
		return usageError("--at, --cancel and --pending apply only to a single cluster")
	}

	request := api.RolloutRequest{Selector: s.selector(), Now: s.Bool("now")}
	plan, err := s.api.StartRollout(client.DryRun(ctx), request)
	if err != nil {
		return err
	}
	if err := s.print(plan, func(w io.Writer) { printPlannedWaves(w, plan.Rollout) }); err != nil || s.endsWithPlan() {
		return err
	}
	clusters := english.Plural(len(plan.Rollout.Clusters()), "cluster", "")
	if err := s.confirm("restart " + clusters + " and disconnect their clients"); err != nil {
		return err
	}

	out, err := s.api.StartRollout(ctx, request)
	if err := s.noteAccepted(out, err); err != nil {
		return err
	}
	return s.followRollout(ctx, out.Rollout.Name)
}

func (s *session) followClassChanges(ctx context.Context, done []api.ClassPlan) error {
	for _, p := range done {
		if p.Rollout == nil {
			continue
		}
		if err := s.followRollout(ctx, p.Rollout.Name); err != nil {
			return err
		}
	}
	return nil
}

// followRollout is like follow.
func (s *session) followRollout(ctx context.Context, name string) error {
	if !s.waits() {
		s.progressf("follow it with pgctl rollout wait %s", name)
		return nil
	}

	s.progressf("following rollout %s; it goes on if you stop waiting", name)
	if _, err := s.waiter().Rollout(ctx, name); err != nil {
		return err
	}
	s.progressf("rollout %s is done", name)
	return nil
}

func printPlannedWaves(w io.Writer, r model.FleetRollout) {
	for n, wave := range r.Waves {
		text := fmt.Sprintf("wave %d: %s", n+1, listCell(wave.Clusters))
		if wave.Wait > 0 {
			text += "; then watch for " + model.FormatDuration(wave.Wait)
		}
		fmt.Fprintln(w, text)
	}
	if r.Phase == model.FleetPaused {
		fmt.Fprintln(w, "note: the rollout begins paused, since it contains a change that is paused or has halted")
	}
}

func printRollout(w io.Writer, r model.FleetRollout) {
	rowf(w, "rollout\t%s\n", r.Name)
	rowf(w, "work\t%s\n", strings.TrimSpace(fmt.Sprintf("%s %s %.12s", r.Work, r.Subject, r.Commit)))
	rowf(w, "phase\t%s\n", r.Phase)
	rowf(w, "progress\t%s\n", r.Progress())
	for _, e := range r.Evidence {
		rowf(w, "evidence\t%s: %s\n", e.Cluster, e.Message)
	}

	fmt.Fprintln(w, "\nWAVE\tDONE\tWAIT\tOUTCOME\tCLUSTERS")
	for n, wave := range r.Waves {
		rowf(w, "%d\t%d of %d\t%s\t%s\t%s\n", n+1, len(wave.Clusters)-len(wave.Awaited()), len(wave.Clusters),
			model.FormatDuration(wave.Wait), orDash(string(wave.Outcome)), listCell(wave.Clusters))
	}
}
