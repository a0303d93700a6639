package manifest

import (
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/tuning"
)

// tuningSection covers the profile from which parameters are derived. The plan derives them; see tuning.Apply.
var tuningSection = section{
	fields: []field{
		{path: "spec.pgctl.tuning", treatment: object},
		use(tuning.Field, (*reader).tuningProfile, text("Workload for which to derive parameters", tuning.Profiles()...)),
	},
	check:  (*reader).checkTuning,
	encode: func(e *encoder, c *model.Cluster) { e.setOptional(tuning.Field, c.Spec.TuningProfile) },
	diff:   diffTuning,
}

func (r *reader) tuningProfile(p *element) { r.cluster.Spec.TuningProfile, _ = r.text(p) }

func (r *reader) checkTuning() {
	if problem := tuning.Check(&r.cluster.Spec); problem != nil {
		r.problem(r.at(problem.Field), problem)
	}
}

func diffTuning(d *differ, old, new *model.Cluster) {
	d.value(tuning.Field, old.Spec.TuningProfile, new.Spec.TuningProfile, EffectNone, "")

	origin := func(c *model.Cluster, name string) string {
		if c.IsTuned(name) {
			return " (tuned)"
		}
		return " (explicit)"
	}
	for _, name := range slices.Sorted(maps.Keys(new.Spec.Parameters)) {
		if value, existed := old.Spec.Parameters[name]; existed && value == new.Spec.Parameters[name] {
			d.value("spec.postgresql.parameters."+name, value+origin(old, name), value+origin(new, name),
				EffectNone, "the value stays")
		}
	}
}
