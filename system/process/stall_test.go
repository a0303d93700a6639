package process

import (
	"context"
	"errors"
	"os/exec"
	"testing"
	"time"
)

// A job that sleeps is ended, and the CPU time of its neighbor is not taken for its own.
func TestUntilStalled(t *testing.T) {
	idle := t.TempDir()
	busy := t.TempDir()
	for dir, script := range map[string]string{idle: "exec sleep 600", busy: "while :; do :; done"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
		cmd.Dir = dir
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
	}
	ctx, stop := UntilStalled(t.Context(), idle, time.Second)
	defer stop()
	if <-ctx.Done(); !errors.Is(context.Cause(ctx), ErrStalled) {
		t.Errorf("cause: %v", context.Cause(ctx))
	}
	for used := uint64(0); used == 0; time.Sleep(10 * time.Millisecond) {
		for _, ticks := range ticksBelow(resolve(busy)) {
			used += ticks
		}
	}
}
