package main

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestLongStepIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		progress := reminding(func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) })
		time.Sleep(9 * time.Second)
		progress("%s: install PostgreSQL", "db1")
		time.Sleep(20 * time.Second)
		progress("done")
		want := []string{
			"still working; last message 8s ago: connecting", "db1: install PostgreSQL",
			"still working; last message 8s ago: db1: install PostgreSQL",
			"still working; last message 16s ago: db1: install PostgreSQL", "done",
		}
		if !slices.Equal(lines, want) {
			t.Errorf("%q", lines)
		}
	})
}
