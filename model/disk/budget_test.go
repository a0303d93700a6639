package disk

import "testing"

const mib, gib = 1 << 20, 1 << 30

func TestLevels(t *testing.T) {
	for name, c := range map[string]struct {
		budget         Budget
		previous, want Level
	}{
		"no size":                     {Budget{}, Full, Ample},
		"97% of a small disk":         {Budget{Size: 8 * gib, Free: 250 * mib}, Full, Short},
		"99.9% of a large disk":       {Budget{Size: 4096 * gib, Free: 4 * gib}, Full, Ample},
		"half of the smallest volume": {Budget{Size: gib, Free: gib / 2}, Full, Ample},
		"just above the floor":        {Budget{Size: 8 * gib, Free: 90 * mib}, Ample, Scarce},
		"the same after being full":   {Budget{Size: 8 * gib, Free: 90 * mib}, Full, Full},
		"only the reserve is free":    {Budget{Size: 8 * gib}.Released(128), Ample, Full},
		"few inodes":                  {Budget{Size: 8 * gib, Free: 7 * gib, Inodes: 1e5, FreeInodes: 900}, Ample, Full},
	} {
		if got := c.budget.LevelAfter(c.previous); got != c.want {
			t.Errorf("%s: level %d, want %d", name, got, c.want)
		}
	}
}

// As a disk of any size fills, spare WAL goes first, then jobs, then thin clones, and writes last.
func TestOrderOfSacrifices(t *testing.T) {
	for size := int64(gib); size <= 64<<40; size *= 2 {
		for free := size; free > mib; free -= free / 50 {
			b := Budget{Size: size, Free: free, Clones: true}
			given := []bool{b.Level() >= Short, b.JobRoom() == 0, free < CloneMargin(size), b.Level() == Full}
			for n := 1; n < len(given); n++ {
				if given[n] && !given[n-1] {
					t.Fatalf("%+v gives up %v", b, given)
				}
			}
		}
	}
}
