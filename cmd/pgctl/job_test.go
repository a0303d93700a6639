package main

import (
	"reflect"
	"slices"
	"testing"
)

// A request with more fields serves several jobs. Those of embedded structs count.
func TestJobRequestsAreSmall(t *testing.T) {
	const maxFields = 20
	for _, h := range jobHandlers() {
		fields := slices.DeleteFunc(reflect.VisibleFields(h.Request), func(f reflect.StructField) bool { return f.Anonymous })
		if len(fields) > maxFields {
			t.Errorf("%s has %d fields, want at most %d", h.Request, len(fields), maxFields)
		}
	}
}

func TestJobNamesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, h := range jobHandlers() {
		if seen[h.Name] {
			t.Errorf("two jobs are named %s", h.Name)
		}
		seen[h.Name] = true
	}
}
