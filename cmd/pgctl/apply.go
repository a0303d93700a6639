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
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/model"
)

// applyFlags returns the flags of session.applyManifests.
func applyFlags() []cli.Flag {
	return []cli.Flag{
		takeOverFlag("manage clusters from git or Kubernetes manually from now on"),
		&cli.BoolFlag{Name: "keep-source", Usage: "change clusters from git or Kubernetes, but leave them there"},
		nowFlag(),
	}
}

func applyCommand() *command {
	return clientCommand(&command{
		Name: "apply", ArgsUsage: "-f FILE|DIR|-", Usage: "create or update clusters from a manifest",
		Description: withExamples(
			"Prints the planned changes, applies them, and waits until they are in effect. Changes that disrupt\n"+
				"connected applications require confirmation or --yes. Applying the same manifest again changes\n"+
				"nothing. If a restart awaits the cluster's maintenance window, the exit status is 11.\n\n"+
				"A directory is read with its subdirectories, as by a git source. Settings, teams and classes in it are\n"+
				"applied too, which needs an admin. A change of a class rolls out in waves. Nothing is deleted.",
			"pgctl apply -f shop.yaml",
			"pgctl apply -f clusters/ --dry-run"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Flags:   append([]cli.Flag{manifestsFlag()}, applyFlags()...),
		Prints:  []any{[]api.ClusterPlan{}},
	}, apply)
}

type manifest struct {
	name     string
	text     []byte
	skipped  bool   // it has only Kubernetes objects of other kinds; set by plan
	revision uint64 // if not 0, the manifest is an edit of this revision of a cluster
}

func (s *session) sendManifest(ctx context.Context, claim api.Claim, m manifest) (api.ApplyResult, error) {
	if m.revision != 0 {
		return s.api.ApplyToRevision(ctx, claim, m.name, m.text, m.revision)
	}
	return s.api.ApplyAs(ctx, claim, m.name, m.text, false)
}

// applyPlan is what the input of apply or diff would change.
type applyPlan struct {
	secrets      manifestSecrets
	installation installationFiles
	clusters     []api.ClusterPlan
}

func (p applyPlan) hasChanges() bool {
	return p.secrets.hasChanges() || p.installation.hasChanges() || changesSpec(p.clusters)
}

// plan returns the changes that the manifests would make, and prints all but those of clusters.
func (s *session) plan(ctx context.Context, claim api.Claim, manifests []manifest) (p applyPlan, err error) {
	p.secrets, err = s.planSecrets(ctx, manifests)
	if err != nil {
		return p, err
	}
	p.installation, err = s.planInstallation(ctx, manifests)
	if err != nil {
		return p, err
	}
	p.clusters, err = s.planClusters(ctx, claim, manifests, p)
	return p, err
}

// planClusters plans the clusters in the manifests, of which each may appear in only one. Files with nothing that
// concerns pgctl are skipped, unless all are.
func (s *session) planClusters(
	ctx context.Context, claim api.Claim, manifests []manifest, earlier applyPlan,
) ([]api.ClusterPlan, error) {
	plans := []api.ClusterPlan{}
	from := map[string]string{}
	for i, m := range manifests {
		if m.skipped {
			continue
		}

		withClasses, err := earlier.installation.withNewClasses(m)
		if err != nil {
			return nil, err
		}
		result, err := s.sendManifest(client.DryRun(ctx), claim, withClasses)
		mayBeSkipped := len(plans)+len(earlier.secrets.plans) > 0 || earlier.installation.found || i < len(manifests)-1
		if model.CodeOf(err) == model.CodeNotFound && mayBeSkipped {
			s.progressf("warning: %s; skipping it", model.Message(err))
			manifests[i].skipped = true
			continue
		}
		if err != nil {
			return nil, withFileName(m.name, err)
		}

		for _, p := range result.Clusters {
			if other, ok := from[p.Name]; ok {
				return nil, usageError("cluster %s is defined in both %s and %s", p.Name, other, m.name)
			}
			if err := earlier.secrets.cover(p); err != nil {
				return nil, withFileName(m.name, err)
			}
			from[p.Name] = m.name
		}
		plans = append(plans, result.Clusters...)
	}
	return plans, nil
}

// withFileName prefixes each line of an error about a manifest with the file name. Other errors are
// unchanged.
func withFileName(name string, err error) error {
	if err == nil {
		return nil
	}
	e := model.AsError(err)
	aboutManifest := e.Code == model.CodeInvalid || e.Code == model.CodeRefused || e.Code == model.CodeConflict
	if !aboutManifest || e.File == name {
		return err
	}

	if e.Field != "" {
		e.Message = e.Field + ": " + e.Message
		e.Field = ""
	}
	e.File = name
	e.Message = name + ": " + strings.ReplaceAll(e.Message, "\n", "\n"+name+": ")
	return e
}

func apply(ctx context.Context, s *session, _ []string) error {
	manifests, err := readManifests(s.String("file"), s.App.Reader)
	if err != nil {
		return err
	}
	return s.applyManifests(ctx, manifests)
}

// applyManifests prints the plan, has it confirmed, stores what they declare, and waits for its effect.
func (s *session) applyManifests(ctx context.Context, manifests []manifest) error {
	claim := api.Claim{TakeOver: s.Bool("take-over"), KeepSource: s.Bool("keep-source")}
	plan, err := s.plan(ctx, claim, manifests)
	if err != nil {
		return err
	}
	plans, secrets := plan.clusters, plan.secrets
	wouldChange := plan.hasChanges()
	if s.Bool("now") {
		for i := range plans {
			wouldChange = wouldChange || plans[i].Wait != nil
			plans[i].Wait = nil
		}
	}

	if err := s.print(plans, func(w io.Writer) { printPlans(w, plans) }); err != nil {
		return err
	}
	if s.Bool("dry-run") {
		s.noteChange(wouldChange)
		return nil
	}
	if err := s.confirmDisruption(slices.Concat(plans, membersOf(plan.installation.classPlans))); err != nil {
		return err
	}

	var stored api.SecretsResult
	if secrets.hasChanges() {
		stored, err = s.api.PutSecrets(ctx, secrets.secrets, false)
		if err != nil {
			return err
		}
		s.noteChange(true)
	}
	classChanges, err := s.applyInstallation(ctx, plan.installation)
	if err != nil {
		return err
	}

	done := []api.ClusterPlan{}
	index := uint64(0)
	for _, m := range manifests {
		if m.skipped {
			continue
		}
		result, err := s.sendManifest(ctx, claim, m)
		if err != nil {
			return withFileName(m.name, err)
		}
		s.noteChange(changesSpec(result.Clusters))
		done = append(done, result.Clusters...)
		index = result.Index
	}

	if err := s.followUp(ctx, done, index); err != nil {
		return err
	}
	if err := s.awaitPasswords(ctx, stored.Operations...); err != nil {
		return err
	}
	return s.followClassChanges(ctx, classChanges)
}

// followUp carries out --now and --wait for the plans that were applied up to the given store index.
func (s *session) followUp(ctx context.Context, done []api.ClusterPlan, index uint64) error {
	changes := map[string]wait.Change{}
	for n, p := range done {
		change := wait.Change{Index: p.Revision, ReloadOnly: p.ReloadOnly()}
		if p.Action == api.ActionNone {
			change.Index = index // skip its past events
			change.Repeated = true
		}
		if p.Wait != nil && s.Bool("now") {
			out, err := s.startNow(ctx, p.Name, "")
			if err != nil {
				return err
			}
			s.noteChange(out.Changed)
			change = wait.Change{Index: out.Index}
			done[n].Wait = nil
		}

		changes[p.Name] = change
		if p.Action != api.ActionNone && !s.waits() {
			s.progressf("%s: applied; check progress with pgctl status %s", p.Name, p.Name)
		}
	}

	if s.format != "table" {
		if err := s.print(done, nil); err != nil {
			return err
		}
	}

	if !s.waits() {
		return nil
	}
	return s.waiter().Applied(ctx, changes)
}

// confirmDisruption asks for confirmation if a planned change would disrupt applications or the recovery window.
func (s *session) confirmDisruption(plans []api.ClusterPlan) error {
	for _, p := range plans {
		if len(p.Lockouts) > 0 {
			return s.confirm("lock out recent clients of " + p.Name)
		}
		for _, c := range p.Changes {
			change := p.Name + ": " + c.Path + " (" + string(c.Effect) + ")"
			switch {
			case p.Action != api.ActionChange:
			case c.Effect == api.EffectArchive:
				return s.confirm("interrupt the recovery window: " + change)
			case c.Effect.Disruptive():
				return s.confirm("disrupt connected applications: " + change)
			}
		}
	}
	return nil
}

func changesSpec(plans []api.ClusterPlan) bool {
	return slices.ContainsFunc(plans, func(p api.ClusterPlan) bool { return p.Action != api.ActionNone })
}

func hasDrift(plans []api.ClusterPlan) bool {
	return slices.ContainsFunc(plans, func(p api.ClusterPlan) bool { return len(p.Drift) > 0 })
}

var planWords = map[api.Action]string{
	api.ActionCreate: "will be created", api.ActionChange: "will be changed", api.ActionNone: "is up to date",
}

func printFieldChanges(w io.Writer, action api.Action, changes []api.Change) {
	for _, c := range changes {
		switch {
		case c.From == "":
			fmt.Fprintf(w, "  + %s: %s", c.Path, c.To)
		case c.To == "":
			fmt.Fprintf(w, "  - %s: %s", c.Path, c.From)
		default:
			fmt.Fprintf(w, "  ~ %s: %s -> %s", c.Path, c.From, c.To)
		}
		if action == api.ActionChange && c.Effect != api.EffectNone {
			fmt.Fprintf(w, "  (%s)", c.Effect)
		}
		if c.Reason != "" {
			fmt.Fprintf(w, "  # %s", c.Reason)
		}
		fmt.Fprintln(w)
	}
}

func printPlans(w io.Writer, plans []api.ClusterPlan) {
	for _, p := range plans {
		summary := planWords[p.Action]
		if p.Action == api.ActionNone && len(p.Drift) > 0 {
			summary = "has this spec, but its instances differ from it"
		}
		fmt.Fprintf(w, "cluster %s %s\n", p.Name, summary)
		for _, text := range p.Drift {
			fmt.Fprintf(w, "  ! %s\n", text)
		}

		printFieldChanges(w, p.Action, p.Changes)
		if p.Wait != nil {
			fmt.Fprintf(w, "  note: planned work %s; use --now to override\n", p.Wait.Message)
		}
		for _, text := range p.Warnings {
			fmt.Fprintf(w, "  warning: %s\n", text)
		}
	}
}
