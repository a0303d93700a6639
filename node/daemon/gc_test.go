package daemon

import (
	"testing"
)

func TestGCPercent(t *testing.T) {
	for live, want := range map[uint64]int{
		0: 200, 1: 200, 8 << 20: 200, 20 << 20: 120, 80 << 20: 100, 192 << 20: 50, 1 << 30: 25, 1 << 40: 25,
	} {
		if got := gcPercent(live); got != want {
			t.Errorf("gcPercent(%d MiB) = %d, want %d", live>>20, got, want)
		}
	}
}
