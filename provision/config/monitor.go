package config

import (
	"path/filepath"

	"github.com/pgctl/pgctl/model"
)

// Monitor is the [monitor] section, which limits the history of pgview.
type Monitor struct {
	HistoryHours  int `toml:"history_hours"`   // 0 disables the history
	HistorySizeMB int `toml:"history_size_mb"` // for all instances of the host
}

func (m Monitor) validate() error {
	if m.HistoryHours < 0 || m.HistoryHours > 7*24 {
		return model.Invalid("monitor.history_hours", "%d is not between 0 and 168", m.HistoryHours)
	}
	if m.HistorySizeMB < 16 || m.HistorySizeMB > 1<<20 {
		return model.Invalid("monitor.history_size_mb", "%d is not between 16 and 1048576", m.HistorySizeMB).
			WithHint("to keep no history, set history_hours = 0")
	}
	return nil
}

// HistoryDir returns the directory of pgview's history.
func (c *Daemon) HistoryDir() string { return filepath.Join(c.DataDir, "pgview") }

// LoadDir returns the directory of the load history.
func (c *Daemon) LoadDir() string { return filepath.Join(c.DataDir, "load") }

// ClientsDir returns the directory with the recent clients of the local clusters.
func (c *Daemon) ClientsDir() string { return filepath.Join(c.DataDir, "clients") }
