package daemon

import "testing"

func TestGarbageIsBounded(t *testing.T) {
	for alive, want := range map[uint64]int{0: 200, 1: 200, 8 << 20: 200, 20 << 20: 120, 32 << 20: 75, 80 << 20: 30, 1 << 30: 25, 1 << 40: 25} {
		if got := garbagePercent(alive); got != want {
			t.Errorf("%d MB alive: %d %%, not %d %%", alive>>20, got, want)
		}
	}
}
