package process

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"
)

// A process of a job is found without its shell, and an administrator's process in the same directory is spared.
func TestKillAllFindsOrphanOfJob(t *testing.T) {
	dir := t.TempDir()
	orphan := exec.Command("sleep", "60")
	other := exec.Command("sleep", "60")
	orphan.Dir = dir
	orphan.Env = []string{JobMarker}
	other.Dir = dir
	if err := errors.Join(orphan.Start(), other.Start()); err != nil {
		t.Fatal(err)
	}
	// A process has no environment until its exec is complete.
	for !slices.Contains(Local{}.Environment(orphan.Process.Pid), JobMarker) {
		time.Sleep(time.Millisecond)
	}
	if err := (Local{}).KillAll(context.Background(), dir); err != nil {
		t.Error(err)
	}
	for cmd, want := range map[*exec.Cmd]syscall.Signal{orphan: syscall.SIGKILL, other: syscall.SIGTERM} {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may be dead
		_ = cmd.Wait()                          // always an error
		if status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != want {
			t.Errorf("process with environment %v ended by %v, want %v", cmd.Env, status.Signal(), want)
		}
	}
}
