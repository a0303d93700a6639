package config

import (
	"cmp"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
)

// GuardFile returns the path of the file through which the daemon and the guard of a host communicate.
func GuardFile(cfg Daemon) string { return filepath.Join(cfg.RuntimeDir(), "guard") }

// Values of the guard and watchdog settings.
const (
	GuardOff      = "off"
	GuardAuto     = "auto"
	GuardRequired = "required"
)

func (c *Daemon) validateGuard() error {
	modes := []string{GuardOff, GuardAuto, GuardRequired}
	if err := cmp.Or(oneOf("guard", c.Guard, modes...), oneOf("watchdog", c.Watchdog, modes...)); err != nil {
		return err
	}

	switch {
	case c.Guard == GuardOff && c.Watchdog != GuardOff:
		return model.Invalid("watchdog", "requires the guard, but guard is off").WithHint(`set guard = "auto"`)
	case c.Watchdog != GuardOff && (len(c.WatchdogDevice) == 0 || c.WatchdogDevice[0] != '/'):
		return model.Invalid("watchdog_device", "%q is not an absolute path", c.WatchdogDevice)
	}
	return nil
}
