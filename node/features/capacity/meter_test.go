package capacity

import (
	"os"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestMeterReportsOnlyLargeChanges(t *testing.T) {
	stored := &model.Capacity{Pools: map[string]model.PoolSpace{"": {Total: 1000, Free: 500}}}
	for _, test := range []struct {
		now      model.PoolSpace
		err      error
		reported bool
	}{
		{now: model.PoolSpace{Total: 995, Free: 450}},
		{now: model.PoolSpace{Total: 1000, Free: 449}, reported: true},
		{now: model.PoolSpace{Total: 1100, Free: 500}, reported: true},
		{now: model.PoolSpace{Total: 1000, Free: 500, Enforced: true}, reported: true},
		{err: os.ErrNotExist},
	} {
		m := Meter{Space: func(string) (model.PoolSpace, error) { return test.now, test.err }}
		got := m.Measure(stored, nil)
		want := stored.Pools[""]
		if test.reported {
			want = test.now
		}
		if got.Pools[""] != want || got.CPU < 1000 || got.Memory < 1<<27 {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestDirectorySpace(t *testing.T) {
	if space, err := DirectorySpace(t.TempDir()); err != nil || space.Free <= 0 || space.Free > space.Total {
		t.Errorf("got %+v, %v", space, err)
	}
}
