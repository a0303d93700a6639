package process

import (
	"context"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestAwaitExit(t *testing.T) {
	c := exec.Command("sleep", "1000")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Wait() }()
	s, err := readStat(c.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if (Local{}).AwaitExit(ctx, s.pid, s.started) {
		t.Fatal("running process reported as exited")
	}
	ended := make(chan bool, 1)
	go func() { ended <- Local{}.AwaitExit(t.Context(), s.pid, s.started) }()
	if err := syscall.Kill(s.pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if !<-ended {
		t.Error("exit was not detected")
	}
	_ = c.Wait()
	if !(Local{}).AwaitExit(t.Context(), s.pid, s.started) {
		t.Error("reaped process not reported as exited")
	}
}
