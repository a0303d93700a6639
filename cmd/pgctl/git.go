package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/model"
)

func gitGroup() *command {
	return group("git", "sync the manifests in a git repository continuously",
		gitAddCommand(), gitListCommand(), gitShowCommand(), gitRunCommand(), gitRemoveCommand())
}

func gitListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list git sources",
		Description: withExamples(
			"Shows the state and the last commit of each.",
			"pgctl manifest git list"),
		Prints: []any{[]model.GitSync{}},
	}, showAction((*client.Client).GitSources, printGitSources))
}

func gitShowCommand() *command {
	return clientCommand(&command{
		Name: "show", ArgsUsage: "SOURCE", Usage: "show the commit and the result for each file",
		Description: withExamples(
			"Exits with status 1 if the source has errors, and 10 if there is drift.",
			"pgctl manifest git show infra"),
		Prints: []any{api.GitSource{}},
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.GitSource(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}
		return s.printGitSource(out)
	})
}

func gitRemoveCommand() *command {
	return clientCommand(&command{
		Name: "remove", ArgsUsage: "SOURCE", Usage: "stop following a repository",
		Description: withExamples(
			"Its clusters keep running, and are then managed manually.",
			"pgctl manifest git remove infra"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, changeAction("stop following git source %s", (*client.Client).RemoveGitSource))
}

func gitRunFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "correct-drift", Usage: "revert changes made outside git"},
		takeOverFlag("take over the declared clusters that now have another source"),
	}
}

func gitAddCommand() *command {
	return clientCommand(&command{
		Name: "add", ArgsUsage: "NEW-SOURCE URL", Usage: "follow a branch and apply its manifests",
		Description: withExamples(
			"URL is https://HOST/PATH, ssh://USER@HOST/PATH, USER@HOST:PATH or a directory on the servers.\n"+
				"Commits are applied without confirmation. The secret has the keys git-username, git-password\n"+
				"and git-ca for HTTPS, or git-ssh-key and git-known-hosts for SSH.",
			"pgctl manifest git add infra https://git.example.org/ops/databases.git --dry-run",
			"pgctl manifest git add shop git@git.example.org:acme/shop.git --path db --team acme --secret deploy-key"),
		Effect:  modifies,
		Timeout: defaultWaitTimeout,
		Prints:  []any{api.GitSource{}},
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "branch", Usage: "follow `BRANCH` (default: the repository's default branch)"},
			&cli.StringFlag{Name: "path", Usage: "read only the files below `PATH`"},
			&cli.StringFlag{Name: "interval", Value: "1m", Usage: "check for commits and drift every `DURATION`"},
			&cli.StringFlag{Name: "secret", Usage: "the `SECRET` with the credentials"},
			teamFlag("restrict the source to the clusters of `TEAM`"),
			roleFlag(model.Operator, []model.Role{model.Viewer, model.Operator, model.Admin},
				"the source, at least operator; admin adds teams and settings"),
			&cli.BoolFlag{Name: "prune", Usage: "delete clusters whose manifests are removed; their data is kept for 7d"},
			&cli.BoolFlag{Name: "replace", Usage: "replace all options of an existing source"},
		}, gitRunFlags()),
	}, func(ctx context.Context, s *session, args []string) error {
		request := api.GitSourceRequest{Replace: s.Bool("replace"), Config: model.GitConfig{
			Name:         args[0],
			URL:          args[1],
			Branch:       s.String("branch"),
			Path:         s.String("path"),
			Secret:       s.String("secret"),
			Interval:     s.String("interval"),
			Role:         model.Role(s.String("role")),
			Team:         s.String("team"),
			Prune:        s.Bool("prune"),
			CorrectDrift: s.Bool("correct-drift"),
		}}
		request.TakeOver = s.Bool("take-over")
		request.DryRun = s.Bool("dry-run")

		return s.runGitSource(ctx, args[0], func() (api.GitSource, error) { return s.api.AddGitSource(ctx, request) })
	})
}

func gitRunCommand() *command {
	return clientCommand(&command{
		Name: "run", ArgsUsage: "SOURCE", Usage: "synchronize now and show the result",
		Description: withExamples(
			"The options apply to this run only. Exits with status 1 if the source has errors, and 10 if there is drift.",
			"pgctl manifest git run infra",
			"pgctl manifest git run infra --correct-drift --dry-run"),
		Effect:  modifies,
		Timeout: defaultWaitTimeout,
		Prints:  []any{api.GitSource{}},
		Flags: slices.Concat([]cli.Flag{
			&cli.IntFlag{Name: "confirm-prune", Usage: "allow a mass deletion of exactly `NUMBER` clusters"},
		}, gitRunFlags()),
	}, func(ctx context.Context, s *session, args []string) error {
		request := api.GitRunRequest{DryRun: s.Bool("dry-run"), GitRun: model.GitRun{
			TakeOver: s.Bool("take-over"), CorrectDrift: s.Bool("correct-drift"), ConfirmPrune: s.Int("confirm-prune"),
		}}
		return s.runGitSource(ctx, args[0], func() (api.GitSource, error) {
			return s.api.RunGitSource(ctx, args[0], request)
		})
	})
}

// runGitSource requests a run of the named source, prints its result, and waits until its manifests are in effect.
func (s *session) runGitSource(ctx context.Context, name string, request func() (api.GitSource, error)) error {
	before, err := s.api.GitSource(ctx, name, client.ReadOptions{Consistent: true})
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	source, err := request()
	if err != nil {
		return err
	}
	s.noteChange(source.Changed || source.DiffersFrom(before.GitSync))

	switch {
	case s.Bool("dry-run"):
	case !s.waits():
		return s.print(source, func(w io.Writer) { fmt.Fprintf(w, "requested; see pgctl manifest git show %s\n", name) })
	default:
		source, err = s.waiter().GitSource(ctx, name, source.Revision)
		if err != nil {
			return err
		}
		s.noteChange(source.DiffersFrom(before.GitSync))
	}

	if err := s.printGitSource(source); err != nil || !s.waits() {
		return err
	}

	all, err := s.api.Clusters(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	changes := map[string]wait.Change{}
	for _, c := range all.Clusters {
		if c.Source == model.GitSource(name) && !c.Deleted {
			changes[c.Name] = wait.Change{Index: all.Index, Repeated: !s.result.Changed}
		}
	}
	return s.waiter().Applied(ctx, changes)
}

func printGitSources(s *session, out api.GitSources) error {
	return s.print(out.Sources, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tSTATE\tCOMMIT\tFILES\tTEAM\tBRANCH\tURL")
		for _, g := range out.Sources {
			rowf(w, "%s\t%s\t%.12s\t%d\t%s\t%s\t%s\n", g.Config.Name, g.Status.State, orDash(g.Status.Commit),
				len(g.Status.Files), orDash(g.Config.Team), orDash(g.Config.Branch), g.Config.URL)
		}
	})
}

// printGitSource prints a source and returns the exit status for its state.
func (s *session) printGitSource(source api.GitSource) error {
	err := s.print(source, func(w io.Writer) { printGitStatus(w, source.Config, source.Status) })
	switch {
	case err != nil:
		return err
	case source.Status.State == model.GitFailed:
		return model.Errorf(model.CodeInternal, "git source %s has errors", source.Config.Name)
	case source.Status.State == model.GitDrifted:
		return exitError(exitDifferent)
	case source.Status.State == model.GitWaiting:
		return model.Pendingf("the commit rolls out in waves").
			WithHint("see pgctl rollout show %s; it needs you if it is paused or has halted", source.Config.Name)
	}
	return nil
}

func printGitStatus(w io.Writer, c model.GitConfig, status model.GitStatus) {
	options := fmt.Sprintf("--role %s --interval %s", c.Role, c.Interval)
	if c.Secret != "" {
		options += " --secret " + c.Secret
	}
	if c.Prune {
		options += " --prune"
	}
	if c.CorrectDrift {
		options += " --correct-drift"
	}

	changed := ""
	if !status.Changed.IsZero() {
		changed = status.Changed.UTC().Format(time.RFC3339)
	}

	for _, row := range [][2]string{
		{"source", c.Name},
		{"url", c.URL},
		{"branch", c.Branch},
		{"path", c.Path},
		{"team", c.Team},
		{"options", options},
		{"commit", status.Commit},
		{"state", string(status.State)},
		{"changed", changed},
		{"error", strings.ReplaceAll(status.Error, "\n", "; ")},
	} {
		if row[1] != "" {
			rowf(w, "%s\t%s\n", row[0], row[1])
		}
	}

	if len(status.Files)+len(status.Orphans) > 0 {
		fmt.Fprintln(w, "\nFILE\tSTATE\tMESSAGE")
	}
	row := func(name string, state model.GitState, message string) {
		lines := strings.Split(message, "\n")
		rowf(w, "%s\t%s\t%s\n", name, state, lines[0])
		for _, line := range lines[1:] {
			rowf(w, "\t\t%s\n", line)
		}
	}
	for _, f := range status.Files {
		row(f.Path, f.State, f.Message)
	}
	for _, o := range status.Orphans {
		row("("+o.Kind+" "+o.Name+")", o.State, o.Message)
	}
}
