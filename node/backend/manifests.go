package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/upgrades"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/provision/postgres/tuning"
	"github.com/pgctl/pgctl/raftstore"
)

// parseTimeout limits the parameter validation for one manifest file.
const parseTimeout = 10 * time.Second

// manifests implements [server.Manifests].
type manifests struct {
	parameters *ParameterValidator
	store      *raftstore.Store
	passwords  *identity.Secrets
	secretUses secrets.Uses
	live       *Live
}

func (m *manifests) Encode(cluster *model.Cluster) ([]byte, error) { return manifest.Encode(cluster) }

func (m *manifests) Redact(cluster *model.Cluster) *model.Cluster { return manifest.Redact(cluster) }

func (m *manifests) Parse(name string, body []byte) ([]server.Document, error) {
	ctx, cancel := context.WithTimeout(context.Background(), parseTimeout)
	defer cancel()
	parsed, err := manifest.Parse(name, body, manifest.Options{
		CheckParameters: func(version int, parameters map[string]string) []model.Error {
			problems := m.parameters.validate(ctx, version, parameters).Problems
			for i, p := range problems { // the parser prepends the manifest path
				if field := strings.TrimPrefix(p.Field, "parameters."); field != "" {
					problems[i].Field = field
				}
			}
			return problems
		},
	})
	if err != nil {
		return nil, asModelError(model.CodeInvalid, err)
	}
	var documents []server.Document
	for _, p := range parsed {
		document := server.Document{Cluster: p.Cluster}
		for _, w := range p.Warnings {
			document.Warnings = append(document.Warnings, w.String())
		}
		documents = append(documents, document)
	}
	return documents, nil
}

func (m *manifests) CheckLimits(wanted *model.Cluster, earlier []model.Cluster) error {
	state := m.store.State()
	if err := state.CheckLimits(wanted, earlier...); err != nil {
		return err
	}
	err := reserve(state, m.live, wanted, earlier)
	if old, exists := state.Cluster(wanted.Name); exists && old.Team != wanted.Team {
		return nil // the error would name the hosts of another team's cluster; a change of team is checked when stored
	}
	return err
}

func (m *manifests) Plan(ctx context.Context, state server.State, current, wanted *model.Cluster) (server.Plan, error) {
	if c, ok := m.store.State().Cluster(wanted.Name); ok && !server.MayAccess(server.CallerFrom(ctx), c.Team) {
		return server.Plan{}, model.Errorf(model.CodeConflict, "the name %s is taken by a cluster outside your team", c.Name).
			At("metadata.name").WithHint("all teams share the names of clusters; choose another")
	}
	standbyWarnings, err := imports.CheckSpec(m.store.State(), current, wanted)
	untested := checkTested(m.store.State().SettingValue, current, wanted)
	if err := cmp.Or(checkDNSNames(m.store.State(), wanted), err, untested); err != nil {
		return server.Plan{}, err
	}
	restore, err := backups.Prepare(m.store.State(), server.CallerFrom(ctx), current, wanted)
	if err != nil {
		return server.Plan{}, err
	}
	if err := tuning.Apply(upgrades.Baseline(current, wanted), wanted); err != nil {
		return server.Plan{}, err
	}
	preview := m.parameters.preview(ctx, current, wanted)
	needsRestart := m.needsRestart(ctx, current, wanted, preview.Reloadable)
	var plan server.Plan
	var refused []*model.Error
	changes := manifest.Diff(current, wanted, needsRestart)
	explainTuning(changes, current, wanted)
	if current == nil {
		changes = manifest.WithDefaults(changes, wanted)
	}
	changes, upgradeWarnings := upgrades.Plan(m.store.State(), current, wanted, changes)
	if restore != "" {
		changes = append(changes, manifest.Change{Path: "data", New: restore, Effect: manifest.EffectCreate})
	}
	for _, c := range changes {
		if current != nil && c.Effect == manifest.EffectRefused && mutableBeforeInitdb(state, current.Name, c.Path) {
			c.Effect, c.Reason = manifest.EffectCreate, ""
		}
		if c.Effect == manifest.EffectRefused {
			refused = append(refused, model.Errorf(model.CodeRefused,
				"cannot be changed from %q to %q: %s", c.Old, c.New, c.Reason).At(c.Path))
			continue
		}
		plan.Changes = append(plan.Changes, api.Change{
			Path: c.Path, From: c.Old, To: c.New, Effect: api.Effect(c.Effect), Reason: c.Reason,
		})
	}
	for _, p := range preview.Problems {
		refused = append(refused, p.At("spec.postgresql.parameters."+p.Field))
	}
	lacking, warnings := checkHosts(state, m.store.State().TeamLimits(wanted.Team), current, wanted)
	refused = append(refused, lacking...)
	plan.Warnings = slices.Concat(warnings, preview.Warnings, tuning.Warnings(wanted))
	lacking, warnings = checkVolumes(state.Hosts(), current, wanted)
	refused = append(refused, lacking...)
	plan.Warnings = slices.Concat(plan.Warnings, warnings, standbyWarnings, upgradeWarnings)
	newInitDB := len(wanted.Spec.InitDB) > 0 && (current == nil || !maps.Equal(current.Spec.InitDB, wanted.Spec.InitDB))
	if len(refused) == 0 && newInitDB {
		if problem := m.parameters.checkInitDB(ctx, state, wanted.Spec); problem != nil {
			refused = append(refused, problem)
		}
	}
	if len(refused) > 0 {
		return server.Plan{}, joinRefusals(refused)
	}
	if current != nil && current.Rollback != nil {
		noteRollback(&plan, current.Rollback)
	}
	if needsVirtualIPPool(wanted.Spec) && len(slices.Collect(m.store.State().VirtualIPPools())) == 0 {
		plan.Warnings = append(plan.Warnings,
			"the cluster gets no virtual IP until there is a pool; see pgctl vip pool add")
	}
	m.locate(current, wanted, &plan)
	err = m.planSecrets(ctx, current, wanted, &plan)
	return plan, err
}

// planSecrets checks the secrets that a manifest refers to, and those that hold the passwords of its new roles.
func (m *manifests) planSecrets(ctx context.Context, current, wanted *model.Cluster, plan *server.Plan) error {
	state := m.store.State()
	generated, err := m.passwords.GenerateMissing(ctx, *wanted)
	if err != nil {
		return err
	}
	if _, _, err := secrets.Adopt(m.store, state, wanted, generated); err != nil {
		return err
	}
	plan.Warnings = append(plan.Warnings, secrets.Misplaced(state, wanted, generated)...)
	plan.MissingSecrets, err = m.secretUses.CheckCluster(m.store, state, current, wanted)
	return err
}

// needsVirtualIPPool reports whether a service asks for a virtual IP and has no fixed address.
func needsVirtualIPPool(spec model.ClusterSpec) bool {
	for _, fixed := range spec.VirtualIPs {
		if len(fixed) == 0 {
			return true
		}
	}
	return false
}

// needsRestart returns the test of whether changing a parameter restarts the instances. Agents restart for whatever a
// change of the spec makes pending, so the answer is yes unless a host has confirmed that a reload suffices.
func (m *manifests) needsRestart(
	ctx context.Context, current, wanted *model.Cluster, reloadable []string,
) func(version int, name string) bool {
	if current == nil {
		return nil
	}
	parameters := map[string]string{}
	maps.Copy(parameters, current.Spec.Parameters) // removing one may also require a restart
	maps.Copy(parameters, wanted.Spec.Parameters)
	known := m.parameters.validate(ctx, wanted.Spec.Version, parameters).NeedsRestart
	return func(_ int, name string) bool {
		if strings.Contains(name, ".") { // only a server that has loaded the extension knows
			return !slices.Contains(reloadable, strings.ToLower(name))
		}
		restart, ok := known[name]
		return restart || !ok
	}
}

// noteRollback adds an earlier rollback to a plan. Any change clears the record, so the plan must have one.
func noteRollback(plan *server.Plan, r *model.Rollback) {
	plan.Warnings = append(plan.Warnings, r.Summary()+": "+r.Reason)
	if len(plan.Changes) == 0 {
		plan.Changes = []api.Change{{
			Path: "rollback", From: strings.Join(r.Parameters, ", "), Effect: api.EffectNone,
			Reason: "the manifest agrees with the rollback",
		}}
	}
}

func joinRefusals(refused []*model.Error) error {
	if len(refused) == 1 {
		return refused[0]
	}
	var errs []error
	var details []model.Error
	for _, e := range refused {
		errs, details = append(errs, e), append(details, *e)
	}
	return &model.Error{Code: model.CodeRefused, Message: errors.Join(errs...).Error(), Details: details}
}

// mutableBeforeInitdb reports whether an otherwise immutable field can still change because the cluster has not been
// initialized.
func mutableBeforeInitdb(state server.State, cluster, path string) bool {
	if l, ok := state.Leadership(cluster); ok && l.SystemID != "" {
		return false
	}
	if c, ok := state.Cluster(cluster); ok && len(c.Replaced) > 0 { // it is being restored in place
		return false
	}
	if path == "spec.postgresql.version" { // an assigned instance has already selected its binaries
		return len(state.Instances(cluster)) == 0
	}
	return strings.HasPrefix(path, "spec.patroni.initdb")
}

// place returns the placement of a cluster's missing instances if all hosts are alive and have room.
func place(state server.State, limits model.TeamLimits, cluster *model.Cluster) (placement.Plan, error) {
	load := map[string]int{}
	for _, i := range state.Instances("") {
		load[i.Host]++
	}
	request := placement.Request{Cluster: *cluster, Limits: limits}
	for _, i := range state.Instances(cluster.Name) {
		request.Instances = append(request.Instances, *i)
	}
	for _, h := range state.Hosts() {
		request.Hosts = append(request.Hosts, placement.Host{Host: *h, Alive: true, Instances: load[h.Name]})
	}
	return placement.Place(request)
}

// asModelError returns the *model.Error in err's chain, or creates one with the given code.
func asModelError(code model.Code, err error) *model.Error {
	if e, ok := errors.AsType[*model.Error](err); ok {
		return e
	}
	return model.Errorf(code, "%v", err)
}
