package model

import (
	"strings"
	"testing"
)

func TestSlotOfPatroniMember(t *testing.T) {
	for name, want := range map[string]string{
		"":                      "",
		"PG-1.example.org":      "pg_1_example_org",
		"pg1:5432":              "pg1u00585432",
		strings.Repeat("a", 70): strings.Repeat("a", 63),
	} {
		if got := (Member{Name: name}).Slot(); got != want {
			t.Errorf("member %q has the slot %q, want %q", name, got, want)
		}
	}
}
