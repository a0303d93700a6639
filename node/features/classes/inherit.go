package classes

import (
	"context"
	"reflect"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

type versionKey struct{}

// withVersion returns a context in whose plans the members of class get that version of it. No client can set one.
func withVersion(ctx context.Context, class model.Class) context.Context {
	return context.WithValue(ctx, versionKey{}, class)
}

// inherit decides the class of the wanted cluster, and adds its values.
func inherit(p *feature.Plan) (warnings []string, _ error) {
	wanted := p.Wanted
	wanted.Spec.Class = classOf(p)
	if wanted.Spec.Class == "" {
		return nil, nil
	}

	version, err := versionFor(p)
	if err != nil {
		return nil, err
	}
	wanted.Inherit(version)

	complete := *wanted
	complete.Status.Inherited = nil
	if err := p.Validate(&complete); err != nil {
		e := *model.AsError(err)
		e.Message += " (with the values of class " + wanted.Spec.Class + ")"
		return nil, &e
	}
	return nil, nil
}

func classOf(p *feature.Plan) string {
	spec := &p.Wanted.Spec
	isCopy := spec.Clone.Cluster != "" || spec.Standby.Enabled() || spec.Import.Enabled()
	switch {
	case spec.Class != "" || p.Wanted.Declined.Class:
		return spec.Class
	case p.Current != nil:
		return p.Current.Spec.Class
	case isCopy || p.Wanted.Status.FormerOwner != nil || p.State.AwaitsRecovery(p.Wanted):
		// It must not be open to more clients than its data was, nor have other limits.
		return ""
	}
	return defaultClass.Get(p.State.SettingValue)
}

// versionFor returns the version of its class that the wanted cluster gets. A change that is being rolled out reaches a
// cluster only with its wave, so that the cluster's own changes need not wait for it.
func versionFor(p *feature.Plan) (model.ClassSpec, error) {
	name := p.Wanted.Spec.Class
	if given, _ := p.Context.Value(versionKey{}).(model.Class); given.Name == name {
		return given.Spec, nil
	}

	class, exists := p.Class(name)
	rollout, isRolling := p.State.UnfinishedRollout(model.FleetClass, name)
	switch {
	case !exists:
		return class.Spec, unknownClass(p.State, name)
	case p.Current != nil && p.Current.Spec.Class == name && p.Current.Status.Inherited != nil:
		return p.Current.Status.Inherited.From, nil
	case isRolling && rollout.Before != nil:
		return *rollout.Before, nil
	}
	return class.Spec, nil
}

func unknownClass(state *fsm.State, name string) error {
	e := model.Invalid(model.ClassField, "there is no class %s", name).WithHint("see pgctl class list")
	if name == defaultClass.Get(state.SettingValue) {
		return e.WithHint("the setting %s names it; see pgctl class list", defaultClass.Name)
	}
	return e.Suggest(name, classNames(state))
}

func classNames(state *fsm.State) (names []string) {
	for c := range state.Classes() {
		names = append(names, c.Name)
	}
	return names
}

// explain names the class as the origin of changes. It adds one if only the origins change, which must be stored too.
func explain(p *feature.Plan) (warnings []string) {
	current, wanted := p.Current, p.Wanted
	for n, c := range p.Changes {
		origin := ""
		switch {
		case wanted.Inherits(c.Path) && c.Path != model.AddedHBAField:
			origin = "from class " + wanted.Spec.Class
		case current != nil && current.Inherits(c.Path) && c.Path != model.AddedHBAField:
			origin = "no longer from class " + current.Spec.Class
		default:
			continue
		}

		if c.Reason != "" {
			origin += "; " + c.Reason
		}
		p.Changes[n].Reason = origin
	}

	if current != nil && len(p.Changes) == 0 && !reflect.DeepEqual(current.Status.Inherited, wanted.Status.Inherited) {
		p.Changes = append(p.Changes, manifest.Change{
			Path: "class", New: wanted.Spec.Class, Effect: manifest.EffectNone,
			Reason: "no value changes; the cluster only records the present version of its class",
		})
	}
	return nil
}
