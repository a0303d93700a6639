package model

import "testing"

func TestDescends(t *testing.T) {
	l := Leadership{History: []TimelineRecord{
		{Timeline: 2, State: TimelineSteady}, // after a restore in place
		{Timeline: 3, Parent: 2, Switch: 90, State: TimelineAllocated},
		{Timeline: 4, Parent: 2, Switch: 100, State: TimelineSteady},
		{Timeline: 5, Parent: 4, State: TimelineAllocated},
	}}
	for p, want := range map[Position]bool{
		{1, 50}: false, {2, 99}: true, {2, 100}: false, {3, 95}: false, {4, 99}: false, {4, 100}: true, {5, 200}: false,
	} {
		if l.Descends(p) != want {
			t.Errorf("Descends(%s) = %v", p, !want)
		}
	}
}
