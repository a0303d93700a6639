package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/provision/process"
)

func (h devHost) guardPIDFile() string { return filepath.Join(h.Dir, "guard.pid") }

// Guard returns the host's guard process and whether it is running.
func (h devHost) guard() (devProcess, bool) { return runningProcess(h.guardPIDFile()) }

// runningProcess returns the process recorded in pidFile and whether it is still running.
func runningProcess(pidFile string) (devProcess, bool) {
	text, err := os.ReadFile(pidFile)
	if err != nil {
		return devProcess{}, false
	}
	var id devProcess
	if json.Unmarshal(text, &id) != nil || id.PID <= 0 || !id.alive() {
		return devProcess{}, false
	}
	return id, true
}

// launch starts a detached process and records it in pidFile.
func (h devHost) launch(command []string, pidFile string) error {
	local := process.Local{Slack: time.Millisecond}
	pid, started, err := local.Start(context.Background(),
		command[0], command[1:], os.Environ(), h.Dir, h.log(), nil)
	if err != nil {
		return err
	}
	id := devProcess{PID: pid, Started: started}
	text, err := json.Marshal(id)
	if err == nil {
		err = os.WriteFile(pidFile, append(text, '\n'), 0o644)
	}
	if err != nil {
		return errors.Join(err, id.signal(syscall.SIGKILL)) // without a PID file it could not be stopped later
	}
	return nil
}

// startGuard starts the host's guard from the same binary as its daemon, unless it is running.
func (h devHost) startGuard(daemon []string) error {
	if _, runs := h.guard(); runs {
		return nil
	}
	return h.launch([]string{daemon[0], "guard", "--config", h.config()}, h.guardPIDFile())
}

func (h devHost) stopGuard(ctx context.Context, signal syscall.Signal) error {
	id, runs := h.guard()
	if !runs {
		return nil
	}
	if err := endProcess(ctx, id, signal, devStopDaemon); err != nil {
		return fmt.Errorf("stop the guard of %s: %w", h.Name, err)
	}
	return nil
}
