package backend

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/placement"
	"github.com/pgctl/pgctl/provision/manifest"
)

// parseTimeout limits the parameter validation for one manifest file.
const parseTimeout = 10 * time.Second

// manifests implements [server.Manifests].
type manifests struct{ parameters *ParameterValidator }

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

func (m *manifests) Plan(ctx context.Context, state server.State, current, wanted *model.Cluster) (server.Plan, error) {
	// Include the current parameters, because removing one may also require a restart.
	parameters := map[string]string{}
	if current != nil {
		maps.Copy(parameters, current.Spec.Parameters)
	}
	maps.Copy(parameters, wanted.Spec.Parameters)
	needsRestart := m.parameters.validate(ctx, wanted.Spec.Version, parameters).NeedsRestart

	var plan server.Plan
	var refused []error
	changes := manifest.Diff(current, wanted, func(_ int, name string) bool { return needsRestart[name] })
	if current == nil {
		changes = manifest.WithDefaults(changes, wanted)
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
	switch {
	case len(refused) == 1:
		return server.Plan{}, refused[0]
	case len(refused) > 1:
		return server.Plan{}, model.Errorf(model.CodeRefused, "%v", errors.Join(refused...))
	}
	hasPools := func(h *model.Host) bool { return len(h.Pools) > 0 }
	if wanted.Spec.Pool != "" && !slices.ContainsFunc(state.Hosts(), hasPools) {
		plan.Warnings = append(plan.Warnings, "spec.volume.storageClass has no effect: no host has storage pools")
	}
	if current == nil || wanted.Spec.Instances > current.Spec.Instances {
		if err := checkPlacement(state, wanted); err != nil { // only a warning: hosts may be added later
			plan.Warnings = append(plan.Warnings, err.Error())
		}
	}
	return plan, nil
}

// mutableBeforeInitdb reports whether an otherwise immutable field can still change because the cluster has not been
// initialized.
func mutableBeforeInitdb(state server.State, cluster, path string) bool {
	if l, ok := state.Leadership(cluster); ok && l.SystemID != "" {
		return false
	}
	if path == "spec.postgresql.version" { // an assigned instance has already selected its binaries
		return len(state.Instances(cluster)) == 0
	}
	return strings.HasPrefix(path, "spec.patroni.initdb")
}

// checkPlacement returns an error if the existing hosts cannot take all instances of a cluster.
func checkPlacement(state server.State, cluster *model.Cluster) error {
	load := map[string]int{}
	for _, i := range state.Instances("") {
		load[i.Host]++
	}
	request := placement.Request{Cluster: *cluster}
	for _, i := range state.Instances(cluster.Name) {
		request.Instances = append(request.Instances, *i)
	}
	for _, h := range state.Hosts() {
		request.Hosts = append(request.Hosts, placement.Host{Host: *h, Alive: true, Instances: load[h.Name]})
	}
	_, err := placement.Place(request)
	return err
}

// asModelError returns the *model.Error in err's chain, or creates one with the given code.
func asModelError(code model.Code, err error) *model.Error {
	if e, ok := errors.AsType[*model.Error](err); ok {
		return e
	}
	return model.Errorf(code, "%v", err)
}
