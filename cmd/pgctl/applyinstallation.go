package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/gitsync"
)

// installationFiles are those in the input of apply or diff whose settings, PostgresTeam resources or classes
// differ from the stored ones.
type installationFiles struct {
	settings, teams, classes []manifest
	classPlans               []api.ClassPlan
	newClasses               []model.Class
	found                    bool // the input has such files, even if they do not differ
}

func (f installationFiles) hasChanges() bool { return len(f.settings)+len(f.teams)+len(f.classes) > 0 }

// withNewClasses returns m as a dry run needs it.
func (f installationFiles) withNewClasses(m manifest) (_ manifest, err error) {
	m.text, err = manifests.WithClasses(m.text, f.newClasses)
	return m, err
}

// planInstallation plans and prints the settings, teams and classes in files, and marks the files that have no
// cluster as skipped.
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
		case !slices.Contains(kinds, manifests.KindClass):
			continue
		}
		if err == nil && slices.Contains(kinds, manifests.KindClass) {
			err = s.planClasses(ctx, w, m, &out)
		}
		if model.CodeOf(err) == model.CodeUnauthorized {
			return out, model.Errorf(model.CodeUnauthorized, "%s has settings, teams or classes: %s", m.name,
				model.Message(err)).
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

func (s *session) planClasses(ctx context.Context, w io.Writer, m manifest, out *installationFiles) error {
	classes, err := manifests.ParseClasses(m.name, m.text)
	if err != nil {
		return err
	}
	plan, err := s.api.ApplyClasses(client.DryRun(ctx), m.text)
	if err != nil {
		return err
	}

	s.slowNotice.Stop()
	printClassPlans(w, plan.Classes)
	for n, p := range plan.Classes {
		if slices.ContainsFunc(out.classPlans, func(other api.ClassPlan) bool { return other.Name == p.Name }) {
			return usageError("class %s is defined in another file too", p.Name)
		}
		out.classPlans = append(out.classPlans, p)
		if p.Action == api.ActionCreate {
			out.newClasses = append(out.newClasses, classes[n])
		}
	}
	if slices.ContainsFunc(plan.Classes, func(p api.ClassPlan) bool { return p.Action != api.ActionNone }) {
		out.classes = append(out.classes, m)
	}
	return nil
}

// applyInstallation stores the settings, teams and classes, which precedes the clusters that depend on them.
func (s *session) applyInstallation(ctx context.Context, f installationFiles) (done []api.ClassPlan, _ error) {
	for _, m := range f.settings {
		if _, err := s.api.ApplySettings(ctx, m.text, false); err != nil {
			return nil, withFileName(m.name, err)
		}
		s.noteChange(true)
	}
	for _, m := range f.teams {
		if _, err := s.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(m.text)}); err != nil {
			return nil, withFileName(m.name, err)
		}
		s.noteChange(true)
	}
	for _, m := range f.classes {
		out, err := s.api.ApplyClasses(ctx, m.text)
		if err != nil {
			return nil, withFileName(m.name, err)
		}
		s.noteChange(true)
		done = append(done, out.Classes...)
	}
	return done, nil
}
