package main

import (
	"context"
	"io"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func diffCommand() *command {
	return clientCommand(&command{
		Name: "diff", ArgsUsage: "-f FILE|DIR|-", Usage: "show what apply would change",
		Description: withExamples(
			"Exits with status 10 if the manifest or the running instances differ from the stored spec.\n\n"+
				"With --source, DIR is a checkout of the directory that a git source reads. The plan is then what the\n"+
				"source would do once that is merged, deletions included. A viewer's token suffices.",
			"pgctl diff -f shop.yaml",
			"pgctl diff -f databases/ --source infra"),
		Flags: []cli.Flag{
			manifestsFlag(),
			&cli.StringFlag{Name: "source", Usage: "show what git source `SOURCE` would do with the directory"},
			confirmFlag(),
		},
		Prints: []any{[]api.ClusterPlan{}, api.GitSource{}},
	}, diff)
}

func diff(ctx context.Context, s *session, _ []string) error {
	manifests, err := readManifests(s.String("file"), s.App.Reader)
	if err != nil {
		return err
	}
	if s.IsSet("source") {
		return s.previewMerge(ctx, manifests)
	}

	plan, err := s.plan(ctx, api.Claim{KeepSource: true}, manifests)
	if err != nil {
		return err
	}
	if err := s.print(plan.clusters, func(w io.Writer) { printPlans(w, plan.clusters) }); err != nil {
		return err
	}
	if plan.hasChanges() || hasDrift(plan.clusters) {
		return exitError(exitDifferent)
	}
	return nil
}

// previewMerge prints what --source would do if its directory had these files.
func (s *session) previewMerge(ctx context.Context, files []manifest) error {
	dir := s.String("file")
	if !isDirectory(dir) {
		return usageError("--source needs the whole directory of the source, or all else would count as deleted").At("file")
	}

	var request api.GitPreviewRequest
	for _, f := range files {
		path, err := filepath.Rel(dir, f.name)
		if err != nil {
			return err
		}
		request.Files = append(request.Files, api.GitPreviewFile{Path: filepath.ToSlash(path), Data: f.text})
	}

	source, err := s.api.PreviewGitSource(ctx, s.String("source"), request)
	if err != nil {
		return err
	}

	s.progressf("after a merge, git source %s would report this; nothing was changed", source.Config.Name)
	if err := s.print(source, func(w io.Writer) { printGitStatus(w, source.Config, source.Status) }); err != nil {
		return err
	}
	switch source.Status.State {
	case model.GitSynced:
		return nil
	case model.GitFailed:
		return model.Errorf(model.CodeInternal, "git source %s would have errors with these files", source.Config.Name)
	}
	return exitError(exitDifferent)
}
