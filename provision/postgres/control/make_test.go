package control

import (
	"context"
	"os"
	"testing"

	"github.com/pgctl/pgctl/node/model"
)

// A copy that will not fit is stopped before it takes the last room of everybody else on the disk. One that has room is not, whatever
// is said of its size: the server does not know how files are compressed, or on which disks they lie.
func TestWatchSpace(t *testing.T) {
	const plenty = 1 << 62
	for _, c := range []struct {
		output  string
		before  uint64
		stopped bool
	}{
		{"waiting for checkpoint\n", plenty, false},
		{"       0/90000000000000 kB (0%), 0/1 tablespace\n", 0, false},
		{"       0/90000000000000 kB (0%), 0/1 tablespace\n", plenty, true}, // little is left of that much
		{"9000000000000000/1 kB (100%), 0/1 tablespace\n", plenty, false},   // it grew
	} {
		i := &Instance{Options: Options{Data: t.TempDir()}}
		ctx, stop := context.WithCancelCause(t.Context())
		if err := os.MkdirAll(i.Dir(), 0o755); err != nil {
			t.Fatal(err)
		}
		if _, err := i.watchSpace(stop, c.before, nil).Write([]byte(c.output)); err != nil {
			t.Fatal(err)
		}
		if stopped := model.CodeOf(context.Cause(ctx)) == model.CodeUnavailable && ctx.Err() != nil; stopped != c.stopped || (i.noSpace.Load() != nil) != c.stopped {
			t.Errorf("%q of %d: stopped: %v (%v)", c.output, c.before, stopped, context.Cause(ctx))
		}
		stop(nil)
	}
}
