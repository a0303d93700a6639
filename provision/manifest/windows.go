package manifest

import (
	"errors"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

const windowsPath = "spec.maintenanceWindows"

// windowsSection covers the times at which planned work may begin.
var windowsSection = section{
	fields: []field{{path: windowsPath, treatment: used, read: (*reader).maintenanceWindows}},
	encode: func(e *encoder, c *model.Cluster) { e.setOptional(windowsPath, c.Spec.MaintenanceWindows) },
	diff:   diffWindows,
}

func (r *reader) maintenanceWindows(p *element) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		if !ok {
			continue
		}
		w, err := model.ParseWindow(s)
		if e, failed := errors.AsType[*model.Error](err); failed {
			r.problem(c, e)
		} else if windows := &r.cluster.Spec.MaintenanceWindows; !slices.Contains(*windows, w.String()) {
			*windows = append(*windows, w.String())
		}
	}
}

func diffWindows(d *differ, old, new *model.Cluster) {
	from, to := strings.Join(old.Spec.MaintenanceWindows, ", "), strings.Join(new.Spec.MaintenanceWindows, ", ")
	d.value(windowsPath, from, to, EffectNone, "")
}
