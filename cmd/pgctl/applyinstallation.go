package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/pgctl/pgctl/api"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/gitsync"
)

// installationFiles are those in the input of apply or diff whose settings or PostgresTeam resources differ from the
// stored ones.
type installationFiles struct {
	settings, teams []manifest
	found           bool // the input has such files, even if they do not differ
}

func (f installationFiles) hasChanges() bool { return len(f.settings)+len(f.teams) > 0 }

// planInstallation plans and prints the settings and teams in files, and marks the files that have no cluster as
// skipped.
func (s *session) planInstallation(ctx context.Context, files []manifest) (out installationFiles, _ error) {
	var w io.Writer = s.App.ErrWriter
	if s.format == "table" {
		w = s.App.Writer
	}

	for n, m := range files {
		if m.skipped {
			continue
		}

		kinds := manifests.Kinds(m.text)
		var err error
		switch {
		case slices.Contains(kinds, gitsync.KindSettings):
			err = s.planSettings(ctx, w, m, &out)
		case slices.Contains(kinds, gitsync.KindTeam):
			err = s.planTeams(ctx, w, m, &out)
		default:
			continue
		}
		if model.CodeOf(err) == model.CodeUnauthorized {
			return out, model.Errorf(model.CodeUnauthorized, "%s has settings or teams: %s", m.name, model.Message(err)).
				WithHint("use an admin's token, leave the file out, or check a git source with pgctl diff --source")
		} else if err != nil {
			return out, withFileName(m.name, err)
		}

		out.found = true
		files[n].skipped = !slices.Contains(kinds, "postgresql")
	}
	return out, nil
}

func (s *session) planSettings(ctx context.Context, w io.Writer, m manifest, out *installationFiles) error {
	plan, err := s.api.ApplySettings(ctx, m.text, true)
	if err != nil {
		return err
	}

	s.slowNotice.Stop()
	if len(plan.Changes) > 0 {
		fmt.Fprintln(w, "the settings will be changed")
		out.settings = append(out.settings, m)
	}
	printSettingsPlan(w, plan)
	return nil
}

func (s *session) planTeams(ctx context.Context, w io.Writer, m manifest, out *installationFiles) error {
	plan, err := s.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(m.text), DryRun: true})
	if err != nil {
		return err
	}

	s.slowNotice.Stop()
	if !plan.Changed {
		fmt.Fprintf(w, "the teams in %s are up to date\n", m.name)
		return nil
	}
	for _, change := range plan.Changes {
		fmt.Fprintln(w, gitsync.KindTeam, change)
	}
	for _, text := range plan.Warnings {
		fmt.Fprintln(w, "warning:", text)
	}
	out.teams = append(out.teams, m)
	return nil
}

// applyInstallation stores the settings and teams. That precedes the clusters, for which settings provide defaults.
func (s *session) applyInstallation(ctx context.Context, f installationFiles) error {
	for _, m := range f.settings {
		if _, err := s.api.ApplySettings(ctx, m.text, false); err != nil {
			return withFileName(m.name, err)
		}
		s.noteChange(true)
	}
	for _, m := range f.teams {
		if _, err := s.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(m.text)}); err != nil {
			return withFileName(m.name, err)
		}
		s.noteChange(true)
	}
	return nil
}
