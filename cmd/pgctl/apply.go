package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/model"
)

// maxManifestSize is the daemon's limit on a request body, in bytes.
const maxManifestSize = 1 << 20

func manifestsFlag() cli.Flag {
	return fileFlag("manifest `FILE`, directory of *.yaml, *.yml and *.json files, or - for standard input")
}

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
				"nothing. If a restart awaits the cluster's maintenance window, the exit status is 11.",
			"pgctl apply -f shop.yaml",
			"pgctl apply -f clusters/ --dry-run"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Flags:   append([]cli.Flag{manifestsFlag()}, applyFlags()...),
		Prints:  []any{[]api.ClusterPlan{}},
	}, apply)
}

func diffCommand() *command {
	return clientCommand(&command{
		Name: "diff", ArgsUsage: "-f FILE|DIR|-", Usage: "show what apply would change",
		Description: withExamples(
			"Exits with status 10 if the manifest or the running instances differ from the stored spec.",
			"pgctl diff -f shop.yaml"),
		Flags:  []cli.Flag{manifestsFlag(), confirmFlag()},
		Prints: []any{[]api.ClusterPlan{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		manifests, err := readManifests(s.String("file"), s.App.Reader)
		if err != nil {
			return err
		}
		plans, secrets, err := s.plan(ctx, api.Claim{KeepSource: true}, manifests)
		if err != nil {
			return err
		}

		if err := s.print(plans, func(w io.Writer) { printPlans(w, plans) }); err != nil {
			return err
		}
		if changesSpec(plans) || hasDrift(plans) || secrets.hasChanges() {
			return exitError(exitDifferent)
		}
		return nil
	})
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

// readManifests reads a file, the manifests in a directory, or stdin if path is "-".
func readManifests(path string, stdin io.Reader) ([]manifest, error) {
	if path == "" {
		return nil, usageError("no manifest specified").WithHint("use -f FILE, or -f - for standard input")
	}

	paths := []string{path}
	if info, err := os.Stat(path); path != "-" && err == nil && info.IsDir() {
		paths = nil
		for _, pattern := range []string{"*.yaml", "*.yml", "*.json"} {
			found, _ := filepath.Glob(filepath.Join(path, pattern)) // these patterns are well formed
			paths = append(paths, found...)
		}
		slices.Sort(paths)
		if len(paths) == 0 {
			return nil, usageError("%s contains no *.yaml, *.yml or *.json files", path).At("file")
		}
	}

	var out []manifest
	for _, p := range paths {
		text, err := readManifest(p, stdin)
		if err != nil {
			return nil, err
		}
		if p == "-" {
			p = "standard input"
		}
		out = append(out, manifest{name: p, text: text})
	}
	return out, nil
}

func readManifest(path string, stdin io.Reader) ([]byte, error) {
	from := stdin
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, usageError("cannot read input: %w", err).At("file")
		}
		defer file.Close()
		from = file
	}

	text, err := io.ReadAll(io.LimitReader(from, maxManifestSize+1))
	if err != nil {
		return nil, usageError("cannot read input: %w", err).At("file")
	}
	if len(text) > maxManifestSize {
		return nil, usageError("%s is larger than 1 MiB", path).At("file").WithHint("split it into several files")
	}
	return text, nil
}

// plan returns the changes that the manifests would make. Each cluster may appear in only one manifest. Files
// without a cluster are skipped, unless all are.
func (s *session) plan(
	ctx context.Context, claim api.Claim, manifests []manifest,
) ([]api.ClusterPlan, manifestSecrets, error) {
	secrets, err := s.planSecrets(ctx, manifests)
	if err != nil {
		return nil, secrets, err
	}

	plans := []api.ClusterPlan{}
	from := map[string]string{}
	for i, m := range manifests {
		if m.skipped {
			continue
		}

		result, err := s.sendManifest(client.DryRun(ctx), claim, m)
		mayBeSkipped := len(plans)+len(secrets.plans) > 0 || i < len(manifests)-1
		if model.CodeOf(err) == model.CodeNotFound && mayBeSkipped {
			s.progressf("warning: %s; skipping it", model.Message(err))
			manifests[i].skipped = true
			continue
		}
		if err != nil {
			return nil, secrets, withFileName(m.name, err)
		}

		for _, p := range result.Clusters {
			if other, ok := from[p.Name]; ok {
				return nil, secrets, usageError("cluster %s is defined in both %s and %s", p.Name, other, m.name)
			}
			if err := secrets.cover(p); err != nil {
				return nil, secrets, withFileName(m.name, err)
			}
			from[p.Name] = m.name
		}
		plans = append(plans, result.Clusters...)
	}
	return plans, secrets, nil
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

// applyManifests prints the plan, has it confirmed, stores the secrets and clusters, and waits for their effect.
func (s *session) applyManifests(ctx context.Context, manifests []manifest) error {
	claim := api.Claim{TakeOver: s.Bool("take-over"), KeepSource: s.Bool("keep-source")}
	plans, secrets, err := s.plan(ctx, claim, manifests)
	if err != nil {
		return err
	}
	wouldChange := secrets.hasChanges() || changesSpec(plans)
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
	if err := s.confirmDisruption(plans); err != nil {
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
	return s.awaitPasswords(ctx, stored.Operations...)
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

func printPlans(w io.Writer, plans []api.ClusterPlan) {
	words := map[api.Action]string{
		api.ActionCreate: "will be created", api.ActionChange: "will be changed", api.ActionNone: "is up to date",
	}
	for _, p := range plans {
		summary := words[p.Action]
		if p.Action == api.ActionNone && len(p.Drift) > 0 {
			summary = "has this spec, but its instances differ from it"
		}
		fmt.Fprintf(w, "cluster %s %s\n", p.Name, summary)
		for _, text := range p.Drift {
			fmt.Fprintf(w, "  ! %s\n", text)
		}

		for _, c := range p.Changes {
			switch {
			case c.From == "":
				fmt.Fprintf(w, "  + %s: %s", c.Path, c.To)
			case c.To == "":
				fmt.Fprintf(w, "  - %s: %s", c.Path, c.From)
			default:
				fmt.Fprintf(w, "  ~ %s: %s -> %s", c.Path, c.From, c.To)
			}
			if p.Action == api.ActionChange && c.Effect != api.EffectNone {
				fmt.Fprintf(w, "  (%s)", c.Effect)
			}
			if c.Reason != "" {
				fmt.Fprintf(w, "  # %s", c.Reason)
			}
			fmt.Fprintln(w)
		}

		if p.Wait != nil {
			fmt.Fprintf(w, "  note: planned work %s; use --now to override\n", p.Wait.Message)
		}
		for _, text := range p.Warnings {
			fmt.Fprintf(w, "  warning: %s\n", text)
		}
	}
}
