package dev

import "path/filepath"

func (h Host) guardPIDFile() string { return filepath.Join(h.Dir, "guard.pid") }

// Guard returns the host's guard process and whether it is running.
func (h Host) Guard() (Process, bool) { return runningProcess(h.guardPIDFile()) }

// startGuard starts the host's guard from the same binary as its daemon, unless it is running.
func (h Host) startGuard(daemon []string) error {
	return h.launch([]string{daemon[0], "guard", "--config", h.configFile()}, h.guardPIDFile(),
		"GODEBUG=asyncpreemptoff=1") // as in pgctl-guard.service
}
