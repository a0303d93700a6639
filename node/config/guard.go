package config

import (
	"path/filepath"

	"github.com/pgctl/pgctl/node/model"
)

// GuardFile is where daemon and guard of a host meet.
func GuardFile(cfg Daemon) string { return filepath.Join(cfg.SocketDir, "guard") }

// The settings of guard and watchdog.
const (
	GuardOff      = "off"
	GuardAuto     = "auto"
	GuardRequired = "required"
)

// validateGuard holds what the settings of guard and watchdog may be.
func (c *Daemon) validateGuard() error {
	for _, setting := range []struct{ key, value string }{{"guard", c.Guard}, {"watchdog", c.Watchdog}} {
		switch setting.value {
		case GuardOff, GuardAuto, GuardRequired:
		default:
			return model.Invalid(setting.key, "%q is none of off, auto, required", setting.value)
		}
	}
	switch {
	case c.Guard == GuardOff && c.Watchdog != GuardOff:
		return model.Invalid("watchdog", "the guard feeds it, and guard is off").WithHint(`guard = "auto"`)
	case c.Watchdog != GuardOff && (len(c.WatchdogDevice) == 0 || c.WatchdogDevice[0] != '/'):
		return model.Invalid("watchdog_device", "%q is not an absolute path", c.WatchdogDevice)
	}
	return nil
}
