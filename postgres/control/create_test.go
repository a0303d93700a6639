package control

import (
	"context"
	"os"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// A base backup is aborted only if the remainder does not fit and the disk is nearly full. The size estimate
// alone is unreliable.
func TestWatchSpace(t *testing.T) {
	const plenty = 1 << 62
	for _, c := range []struct {
		output  string
		before  uint64
		stopped bool
	}{
		{"waiting for checkpoint\n", plenty, false},
		{"       0/90000000000000 kB (0%), 0/1 tablespace\n", 0, false},
		{"9000000000000/90000000000000 kB (10%), 0/1 tablespace\n", plenty, true}, // full by the next report
		{"9000000000000000/1 kB (100%), 0/1 tablespace\n", plenty, false},         // larger than estimated
	} {
		i := &Instance{Options: Options{Data: t.TempDir()}}
		ctx, stop := context.WithCancelCause(t.Context())
		if err := os.MkdirAll(i.Dir(), 0o755); err != nil {
			t.Fatal(err)
		}
		if _, err := i.watchSpace(stop, c.before, nil).Write([]byte(c.output)); err != nil {
			t.Fatal(err)
		}
		stopped := model.CodeOf(context.Cause(ctx)) == model.CodeUnavailable && ctx.Err() != nil
		if stopped != c.stopped || (i.noSpace.Load() != nil) != c.stopped {
			t.Errorf("%q of %d: stopped: %v (%v)", c.output, c.before, stopped, context.Cause(ctx))
		}
		stop(nil)
	}
}
