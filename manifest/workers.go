package manifest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// workersSection covers the background workers of preloaded libraries.
var workersSection = section{
	fields: []field{
		bindAs(model.ExtensionWorkersField, func(s *spec) *model.ExtensionWorkers { return &s.ExtensionWorkers },
			(*reader).extensionWorkers, func(w model.ExtensionWorkers) string { return string(w) },
			text("Whether preloaded libraries such as pg_cron run their background workers; a clone begins with stopped",
				string(model.WorkersRunning), string(model.WorkersStopped))),
	},
	check: (*reader).checkCron,
	diff:  diffWorkers,
}

func (r *reader) checkCron() {
	const name = "cron.use_background_workers"
	spec := &r.cluster.Spec
	if slices.Contains(spec.WorkerLibraries(), "pg_cron") && config.Value(spec.Parameters, name) == "" {
		r.warn(r.at("spec.postgresql.parameters.shared_preload_libraries"),
			"the jobs of pg_cron log in without a password, which fails by default; set "+name+" to on")
	}
}

func (r *reader) extensionWorkers(p *element, into *model.ExtensionWorkers) {
	s, ok := r.text(p)
	*into = model.ExtensionWorkers(s)
	if ok && *into != model.WorkersRunning && *into != model.WorkersStopped {
		r.invalid(p, "must be running or stopped")
	}
}

func diffWorkers(d *differ, old, new *model.Cluster) {
	effect := EffectNone
	reason := "no preloaded library has background workers"
	if libraries := new.Spec.WorkerLibraries(); len(libraries) > 0 {
		effect = EffectRestart
		reason = "concerns " + strings.Join(libraries, ", ")
	}
	describe := func(c *model.Cluster) string { return string(cmp.Or(c.Spec.ExtensionWorkers, model.WorkersRunning)) }
	d.value(model.ExtensionWorkersField, describe(old), describe(new), effect, reason)
}
