package dev

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
)

func (h Host) guardPIDFile() string { return filepath.Join(h.Dir, "guard.pid") }

// Guard returns the host's guard process and whether it is running.
func (h Host) Guard() (Process, bool) { return runningProcess(h.guardPIDFile()) }

// startGuard starts the host's guard from the same binary as its daemon, unless it is running.
func (h Host) startGuard(daemon []string) error {
	if _, running := h.Guard(); running {
		return nil
	}
	return h.launch([]string{daemon[0], "guard", "--config", h.configFile()}, h.guardPIDFile(),
		"GODEBUG=asyncpreemptoff=1") // as in pgctl-guard.service
}

func (h Host) stopGuard(ctx context.Context, signal syscall.Signal) error {
	id, running := h.Guard()
	if !running {
		return nil
	}
	if err := terminate(ctx, id, signal, daemonStopTimeout); err != nil {
		return fmt.Errorf("stop the guard of %s: %w", h.Name, err)
	}
	return nil
}
