package manifest

import (
	"cmp"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// workersSection covers the background workers of preloaded libraries.
var workersSection = section{
	fields: []field{
		bindAs(model.ExtensionWorkersField, func(s *spec) *model.ExtensionWorkers { return &s.ExtensionWorkers },
			(*reader).extensionWorkers, func(w model.ExtensionWorkers) string { return string(w) },
			text("Whether preloaded libraries such as pg_cron run their background workers; a clone begins with stopped",
				string(model.WorkersRunning), string(model.WorkersStopped))),
	},
	diff: diffWorkers,
}

func (r *reader) extensionWorkers(p *element, into *model.ExtensionWorkers) {
	s, ok := r.text(p)
	if *into = model.ExtensionWorkers(s); ok && *into != model.WorkersRunning && *into != model.WorkersStopped {
		r.invalid(p, "must be running or stopped")
	}
}

func diffWorkers(d *differ, old, new *model.Cluster) {
	effect, reason := EffectNone, "no preloaded library has background workers"
	if libraries := new.Spec.WorkerLibraries(); len(libraries) > 0 {
		effect, reason = EffectRestart, "concerns "+strings.Join(libraries, ", ")
	}
	describe := func(c *model.Cluster) string { return string(cmp.Or(c.Spec.ExtensionWorkers, model.WorkersRunning)) }
	d.value(model.ExtensionWorkersField, describe(old), describe(new), effect, reason)
}
