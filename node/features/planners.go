package features

import (
	"slices"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/copies"
	"github.com/pgctl/pgctl/node/features/defaults"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/features/subscriptions"
	"github.com/pgctl/pgctl/node/features/upgrades"
)

// Planners returns the checks that features add to the plan of a cluster, in the order in which they run.
func Planners() []backend.Planner {
	return []backend.Planner{
		{Complete: applyDefaults, Review: explainDefaults},
		{Prepare: checkAllowed},
		{Prepare: checkStandby},
		{Prepare: prepareMigration},
		{Prepare: checkSubscriptions},
		{Prepare: prepareBackups},
		{Prepare: prepareCopy},
		{Prepare: checkBackupKeys},
		{Prepare: prepareUpgrade, Review: reviewUpgrade},
		{Review: reviewWAL, Before: backups.FlushBeforeLeaving},
	}
}

// RepositoryCheck returns the planner that tests a new S3 repository. Unlike the others, it uses the network.
func RepositoryCheck() backend.Planner {
	var prober backups.Prober
	return backend.Planner{Prepare: func(p *backend.Plan) error {
		warnings, err := prober.Check(p.Context, p.Secrets, p.Current, p.Wanted, p.Confirmed)
		p.Warnings = append(p.Warnings, warnings...)
		return err
	}}
}

func applyDefaults(p *backend.Plan) error {
	request := defaults.Request{
		State: p.State, Repository: backups.DefaultRepository(p.State), Current: p.Current, Earlier: p.Earlier,
	}
	warnings, err := defaults.Apply(request, p.Wanted)
	p.Warnings = append(p.Warnings, warnings...)
	return err
}

func explainDefaults(p *backend.Plan) {
	for i, c := range p.Changes {
		if c.Path == "metadata.annotations."+defaults.Annotation {
			p.Changes[i].Reason = "from the installation's defaults; a later manifest that omits these leaves them as they are"
		}
	}
}

func checkAllowed(p *backend.Plan) error {
	known := backups.DefaultRepository(p.State).References()
	if p.Current != nil { // it may be changing its team
		known = append(known, p.Current.Spec.References()...)
	}
	return p.State.CheckAllowed(p.Caller, p.Wanted.Team, p.Wanted.Spec.References(), known...)
}

func checkStandby(p *backend.Plan) error {
	warnings, err := imports.CheckSpec(p.State, p.Current, p.Wanted)
	p.Warnings = append(p.Warnings, warnings...)
	return err
}

func prepareMigration(p *backend.Plan) error {
	warnings, err := migrations.Prepare(p.State, p.Current, p.Wanted)
	p.Warnings = append(p.Warnings, warnings...)
	return err
}

func checkSubscriptions(p *backend.Plan) error {
	warnings, err := subscriptions.CheckSpec(p.State, p.Current, p.Wanted)
	p.Warnings = append(p.Warnings, warnings...)
	return err
}

func prepareBackups(p *backend.Plan) error {
	restore, err := backups.Prepare(p.State, p.Caller, p.Current, p.Wanted)
	if restore != "" {
		p.Changes = append(p.Changes, manifest.Change{Path: "data", New: restore, Effect: manifest.EffectCreate})
	}
	p.Warnings = append(p.Warnings, backups.EncryptionWarnings(p.State, p.Current, p.Wanted)...)
	return err
}

func prepareCopy(p *backend.Plan) error {
	if err := copies.Prepare(p.State, p.LiveStatus, p.Current, p.Wanted); err != nil {
		return err
	}
	warnings, err := backups.PrepareWorkers(p.State, p.Current, p.Wanted)
	p.Warnings = slices.Concat(p.Warnings, warnings, backups.PasswordWarnings(p.State, p.Current, p.Wanted))
	return err
}

func checkBackupKeys(p *backend.Plan) error {
	return backups.CheckKeys(p.State, p.Secrets, p.Current, p.Wanted, p.Confirmed)
}

func reviewWAL(p *backend.Plan) {
	changes, warnings := backups.ReviewWAL(p.Current, p.Wanted, p.WALAtRisk, p.Changes)
	if warning := backups.LastWALWarning(p.State, p.Wanted.Status.Data.Origin, p.LiveStatus); warning != "" && p.Current == nil {
		warnings = append(warnings, warning)
	}
	p.Changes = changes
	p.Warnings = append(p.Warnings, warnings...)
}

func prepareUpgrade(p *backend.Plan) error {
	p.Baseline = upgrades.Baseline(p.Current, p.Wanted)
	return nil
}

func reviewUpgrade(p *backend.Plan) {
	changes, warnings := upgrades.Plan(p.State, p.Current, p.Wanted, p.Changes)
	p.Changes = changes
	p.Warnings = append(p.Warnings, warnings...)
}
