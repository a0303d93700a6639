package model

import (
	"slices"
	"strings"
)

// Rollback records that a change of parameters was undone because an instance failed to start with it.
type Rollback struct {
	Parameters []string `json:"parameters"` // names of the reverted parameters, sorted
	Instance   string   `json:"instance"`
	Reason     string   `json:"reason"` // error of the failed start
}

// Summary returns text such as "the change of shared_buffers was rolled back".
func (r *Rollback) Summary() string {
	return "the change of " + strings.Join(r.Parameters, ", ") + " was rolled back"
}

// ChangedParameters returns the names of the parameters that differ between two specs, in lower case and sorted.
func ChangedParameters(old, new map[string]string) []string {
	var names []string
	addUnmatched := func(from, in map[string]string) {
		for name, value := range from {
			if other, ok := in[name]; !ok || other != value {
				names = append(names, strings.ToLower(name))
			}
		}
	}
	addUnmatched(old, new)
	addUnmatched(new, old)

	slices.Sort(names)
	return slices.Compact(names)
}
