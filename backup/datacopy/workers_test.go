package datacopy

import "testing"

func TestWorkersFollowCoresAndMemory(t *testing.T) {
	for _, c := range []struct {
		cores      int
		memoryLeft int64
		want       int
	}{
		{cores: 2, memoryLeft: 16 << 30, want: 4},
		{cores: 32, memoryLeft: 64 << 30, want: 40},
		{cores: 32, memoryLeft: 1 << 30, want: 5},
		{cores: 256, memoryLeft: 1 << 40, want: 64},
		{cores: 8, memoryLeft: 0, want: 2},
	} {
		if got := workersFor(c.cores, c.memoryLeft); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
