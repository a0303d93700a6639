package gitsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// keepPruned is how long the data of a pruned cluster is kept, as for pgctl delete.
const keepPruned = 7 * 24 * time.Hour

var errSuperseded = errors.New("the git source was changed or removed meanwhile")

// pass compares one commit with the installation, and applies it.
type pass struct {
	api    *client.Client
	store  fsm.Store
	writes *rate.Limiter // nil in a dry run

	sync model.GitSync
	run  model.GitRun
	// before is the state from before the fetch. Only its clusters are pruned: a newer one may come from a newer commit.
	before *fsm.State
	commit string

	planner *model.Caller    // plans the clusters instead of the source, if it is set; only in a dry run
	classes []model.Class    // that the commit declares; they may not be stored yet when their members are planned
	urgent  []string         // clusters that wait for no wave
	renames map[string]error // see findRenames
}

// step is a difference between a file and the installation, and the request that removes it.
type step struct {
	description string
	do          func(context.Context) error

	changes    string // the existing cluster whose spec it changes, if any
	takeOver   bool   // it changes the source of a cluster
	rolledBack bool   // PostgreSQL did not start with the parameters of the cluster's last change
}

func (p *pass) claim() api.Claim {
	return api.Claim{Source: model.GitSource(p.sync.Config.Name), TakeOver: p.run.TakeOver}
}

// as returns a context for requests with the rights of the source. Audit entries get COMMIT:PATH, which git show
// accepts.
func (p *pass) as(ctx context.Context, path string) context.Context {
	c := p.sync.Config
	caller := model.Caller{Name: string(model.GitSource(c.Name)), Role: c.Role, Team: c.Team}
	return server.WithCaller(ctx, caller, strings.TrimSuffix(p.commit+":"+path, ":"))
}

// write waits for its turn and calls do, provided that the source is unchanged.
func (p *pass) write(ctx context.Context, do func(context.Context) error) error {
	if err := p.writes.Wait(ctx); err != nil {
		return err
	}
	if current, _ := p.store.State().GitSync(p.sync.Config.Name); current.Revision != p.sync.Revision {
		return errSuperseded
	}
	return do(ctx)
}

// apply synchronizes the files and prunes. files are the initial results for declared.
func (p *pass) apply(ctx context.Context, declared []Declaration, files []model.GitFile) model.GitStatus {
	status := model.GitStatus{Revision: p.sync.Revision, Commit: p.commit, Files: slices.Clone(files)}
	for i := range declared {
		if declared[i].Settings { // first, because they provide defaults for clusters, and the waves
			p.syncFile(p.as(ctx, files[i].Path), &declared[i], &status.Files[i])
		}
		if p.sync.Config.Role == model.Admin {
			p.classes = append(p.classes, declared[i].Classes...)
		}
	}
	p.renames = p.findRenames(ctx, declared)
	rolloutErr := p.beginRollout(ctx, declared, files)
	for _, hasClasses := range []bool{true, false} { // classes precede their members
		for i := range declared {
			if d := &declared[i]; !d.Settings && (len(d.Classes) > 0) == hasClasses && rolloutErr == nil {
				p.syncFile(p.as(ctx, files[i].Path), d, &status.Files[i])
			}
		}
	}
	if rolloutErr != nil { // the files stay pending
		status.State = model.GitFailed
		status.Error = printable(rolloutErr.Error())
		status.Teams = p.sync.Status.Teams
		return status
	}

	view := pruneView{sync: p.sync, declared: declared, files: status.Files, renames: p.renames}
	for c := range p.before.Clusters() {
		if c.Source == p.claim().Source && c.Deleted == nil {
			view.clusters = append(view.clusters, c.Name)
		}
	}

	applied := slices.Clone(p.sync.Status.Teams)
	for _, f := range status.Files {
		if f.Applied {
			applied = append(applied, f.Teams...)
		}
	}
	for t := range p.store.State().PostgresTeams() {
		if slices.Contains(applied, t.Name) {
			view.teams = append(view.teams, t.Name)
		}
	}
	status.Teams = view.teams

	p.prune(p.as(ctx, ""), findOrphans(view), &status)
	summarize(&status)
	return status
}

// prune deletes the pending orphans, and lists the others in status.
func (p *pass) prune(ctx context.Context, orphans []model.GitOrphan, status *model.GitStatus) {
	for _, o := range orphans {
		if o.State == model.GitPending && p.writes != nil {
			err := p.write(ctx, func(ctx context.Context) error {
				if o.Kind == kindCluster {
					out, err := p.api.Delete(ctx, api.Claim{Source: p.claim().Source}, o.Name, keepPruned)
					if err == nil && !out.Changed && out.Operation == 0 { // it may have passed to another team
						return model.Errorf(model.CodeNotFound, "%s", out.Message)
					}
					return err
				}
				if _, err := p.api.DeletePostgresTeam(ctx, o.Name); err != nil {
					return err
				}
				status.Teams = slices.DeleteFunc(status.Teams, func(name string) bool { return name == o.Name })
				return nil
			})
			if err == nil {
				continue
			}
			o.State = model.GitFailed
			o.Message = err.Error()
		}
		if o.State == model.GitPending && o.Kind == kindCluster {
			warning := p.api.DropWarning(ctx, o.Name, "cluster", o.Name)
			o.Message = strings.Trim(o.Message+"; "+warning, "; ")
		}
		status.Orphans = append(status.Orphans, o)
	}
}

// syncFile applies a file as far as that is allowed, and updates its result.
func (p *pass) syncFile(ctx context.Context, d *Declaration, f *model.GitFile) {
	if d.IsEmpty() {
		f.State = model.GitSkipped
		f.Message = ""
		f.Clusters = nil
		f.Teams = nil
		return
	}

	steps, err := p.plan(ctx, d)
	var planned, left, held []string
	for _, s := range steps {
		switch {
		case err != nil:
		case !p.mayTake(s, f):
			left = append(left, s.description)
		case p.holds(s.changes):
			held = append(held, s.changes)
		case p.writes == nil:
			planned = append(planned, s.description)
		default:
			err = p.write(ctx, s.do)
		}
	}
	if err != nil {
		f.State = model.GitFailed
		f.Message = err.Error()
		return
	}

	f.Clusters = d.Clusters
	f.Teams = d.Teams
	f.Held = held
	switch {
	case len(held) > 0:
		f.State = model.GitWaiting
		f.Message = strings.Join(held, ", ") + ": see pgctl rollout list"
		return
	case len(planned) > 0:
		f.State = model.GitPending
		f.Message = strings.Join(planned, "\n")
		return
	case len(left) > 0:
		f.State = model.GitDrifted
		f.Message = strings.Join(left, "\n")
	default:
		f.State = model.GitSynced
		f.Message = strings.Join(d.Warnings, "\n")
	}
	f.Applied = true
}

// mayTake reports whether a step is to be carried out, given the result of its file so far.
func (p *pass) mayTake(s step, f *model.GitFile) bool {
	switch {
	case f.State == model.GitPending || s.takeOver || p.run.CorrectDrift:
		return true
	case s.rolledBack: // each attempt would restart an instance in vain
		return false
	}
	return !f.Applied || p.sync.Config.CorrectDrift
}

// plan returns the steps for a file, or an error if any part of it cannot be applied.
func (p *pass) plan(ctx context.Context, d *Declaration) (steps []step, err error) {
	switch {
	case d.Err != nil:
		return nil, d.Err
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case d.Secrets:
		return nil, model.Errorf(model.CodeRefused, "objects of kind Secret are not synchronized").
			WithHint("remove them from the repository, and store them with pgctl secret set")
	case (d.Settings || len(d.Teams)+len(d.Classes) > 0) && p.sync.Config.Role != model.Admin:
		return nil, model.Errorf(model.CodeUnauthorized, "teams, classes and settings need a git source with role admin")
	case d.Settings:
		return p.planSettings(ctx, d)
	case len(d.Teams) > 0:
		steps, err = p.planTeams(ctx, d)
		if err != nil {
			return nil, err
		}
	}

	ofClasses, err := p.planClasses(ctx, d)
	if err != nil {
		return nil, err
	}
	ofClusters, err := p.planClusters(ctx, d)
	return slices.Concat(steps, ofClasses, ofClusters), err
}

func (p *pass) planClasses(ctx context.Context, d *Declaration) ([]step, error) {
	if len(d.Classes) == 0 {
		return nil, nil
	}
	plan, err := p.api.ApplyClasses(client.DryRun(ctx), d.Data)
	if err != nil {
		return nil, err
	}

	var differences []string
	for _, class := range plan.Classes {
		switch class.Action {
		case api.ActionCreate:
			differences = append(differences, "class "+class.Name+" does not exist")
		case api.ActionChange:
			differences = append(differences, fmt.Sprintf("class %s differs in %s, for %d clusters",
				class.Name, cmp.Or(paths(class.Changes), "its members"), len(class.Members)))
		case api.ActionNone:
		}
	}
	if len(differences) == 0 {
		return nil, nil
	}
	return []step{{description: strings.Join(differences, "\n"), do: func(ctx context.Context) error {
		_, err := p.api.ApplyClasses(ctx, d.Data)
		return err
	}}}, nil
}

func (p *pass) planSettings(ctx context.Context, d *Declaration) ([]step, error) {
	plan, err := p.api.ApplySettings(ctx, d.Data, true)
	if err != nil || len(plan.Changes) == 0 {
		return nil, err
	}
	return []step{{description: "settings differ in " + paths(plan.Changes), do: func(ctx context.Context) error {
		_, err := p.api.ApplySettings(ctx, d.Data, false)
		return err
	}}}, nil
}

func (p *pass) planTeams(ctx context.Context, d *Declaration) ([]step, error) {
	plan, err := p.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(d.Data), DryRun: true})
	if err != nil || len(plan.Changes) == 0 {
		return nil, err
	}
	return []step{{description: KindTeam + " " + strings.Join(plan.Changes, "; "), do: func(ctx context.Context) error {
		_, err := p.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(d.Data)})
		return err
	}}}, nil
}

// planClusters returns one step per cluster that differs, so that the writes of a large file are paced too.
func (p *pass) planClusters(ctx context.Context, d *Declaration) (steps []step, err error) {
	if len(d.Clusters) == 0 {
		return nil, nil
	}
	documents, err := manifest.Parse(d.Path, d.Data, manifest.Options{})
	if err != nil {
		return nil, err
	}

	for _, document := range documents {
		if err := p.renames[document.Cluster.Name]; err != nil {
			return nil, err
		}

		path := d.Path
		text := d.Data // unlike an encoded cluster, it has the line numbers that errors should name
		if len(documents) > 1 {
			path = "normalized manifest of " + document.Cluster.Name
			text, err = manifest.Encode(&document.Cluster)
			if err != nil {
				return nil, err
			}
		}

		s, err := p.planCluster(ctx, document.Cluster.Name, path, text)
		if err != nil {
			return nil, err
		}
		if s.do != nil {
			steps = append(steps, s)
		}
	}
	return steps, nil
}

// planCluster returns the step for the only cluster in text, or the zero step if it is up to date.
func (p *pass) planCluster(ctx context.Context, name, path string, text []byte) (step, error) {
	s := step{description: kindCluster + " " + name, do: func(ctx context.Context) error {
		_, err := p.api.ApplyAs(ctx, p.claim(), path, text, false)
		return err
	}}

	current, _ := p.store.State().Cluster(name)
	if current.Deleted != nil && current.Source == p.claim().Source { // as after a revert of its removal
		apply := s.do
		s.description += " is deleted"
		s.do = func(ctx context.Context) error {
			if _, err := p.api.Undelete(ctx, api.Claim{Source: current.Source}, name); err != nil {
				return err
			}
			return apply(ctx)
		}
		return s, nil
	}

	if p.planner != nil {
		ctx = server.WithCaller(ctx, *p.planner, path)
	}
	withClasses, err := manifest.WithClasses(text, p.classes)
	if err != nil {
		return step{}, err
	}
	result, err := p.api.ApplyAs(ctx, p.claim(), path, withClasses, true)
	if err != nil {
		return step{}, err
	}
	switch plan := result.Clusters[0]; {
	case len(plan.MissingSecrets) > 0:
		return step{}, model.Invalid(plan.MissingSecrets[0].Field, "%s", plan.MissingSecrets[0].Message)
	case plan.Action == api.ActionNone:
		return step{}, nil
	case plan.Action == api.ActionCreate:
		s.description += " does not exist"
	default:
		s.description += " differs in " + paths(plan.Changes)
		s.takeOver = current.Source != p.claim().Source
		if !s.takeOver {
			s.changes = name
		}
		s.rolledBack = current.Status.Rollback != nil
		if s.rolledBack {
			s.description += "; " + current.Status.Rollback.Summary()
		}
		for _, warning := range plan.Lockouts {
			s.description += "; " + warning
		}
	}
	return s, nil
}

// paths lists the fields of changes without their values, and the effects that disturb clients.
func paths(changes []api.Change) string {
	var all []string
	for _, c := range changes {
		if c.Effect.Disruptive() {
			c.Path += " (" + string(c.Effect) + ")"
		}
		all = append(all, c.Path)
	}
	return strings.Join(all, ", ")
}
