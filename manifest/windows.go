package manifest

import (
	"errors"
	"slices"

	"github.com/pgctl/pgctl/model"
)

const windowsPath = "spec.maintenanceWindows"

// windowsSection covers the times at which planned work may begin.
var windowsSection = section{
	fields: []field{
		bind(windowsPath, func(s *spec) *[]string { return &s.MaintenanceWindows },
			(*reader).maintenanceWindows,
			listOf(text(""), "When planned restarts may begin, in UTC, such as 01:00-05:00 or Sat:23:00-02:00")).
			causes(EffectNone, ""),
	},
}

func (r *reader) maintenanceWindows(p *element, windows *[]string) {
	for _, c := range r.list(p) {
		s, ok := r.text(c)
		if !ok {
			continue
		}
		w, err := model.ParseWindow(s)
		if e, failed := errors.AsType[*model.Error](err); failed {
			r.problem(c, e)
		} else if !slices.Contains(*windows, w.String()) {
			*windows = append(*windows, w.String())
		}
	}
}
