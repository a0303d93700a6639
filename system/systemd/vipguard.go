package systemd

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const (
	vipGuardUnit         = "pgctl-vip-guard.service"
	vipGuardRestartDelay = time.Second
)

// EnsureVIPGuard runs p in the transient unit of the virtual IP guard, unless that exists. Like the addresses, the unit
// outlives the daemon and ends with a reboot. With restart, an existing unit is restarted, so that it runs the current
// binary. It fails like Start.
func EnsureVIPGuard(ctx context.Context, p Command, restart bool) error {
	return withManager(ctx, func(ctx context.Context, m *manager) error {
		err := m.call(ctx, "GetUnit", vipGuardUnit).Err
		if isDBusError(err, "NoSuchUnit") {
			_, err = m.startUnit(ctx, vipGuardUnit, vipGuardProperties(p))
		} else if err == nil && restart {
			err = m.call(ctx, "RestartUnit", vipGuardUnit, "fail").Err
		}
		if err != nil {
			return fmt.Errorf("start %s: %w", vipGuardUnit, err)
		}
		return nil
	})
}

// vipGuardProperties has nothing that needs a mount namespace, which could touch or pin a failed disk.
func vipGuardProperties(p Command) []property {
	return append(commandProperties(p),
		set("Description", "pgctl virtual IP guard"),
		set("Environment", []string{"GOMAXPROCS=1"}), // fewer threads wake up for each check
		set("Restart", "always"),
		set("RestartUSec", uint64(vipGuardRestartDelay.Microseconds())),
		set("StartLimitIntervalUSec", uint64(0)),
		set("OOMScoreAdjust", int32(-999)),
		set("CapabilityBoundingSet", uint64(1<<unix.CAP_NET_ADMIN|1<<unix.CAP_NET_RAW)),
		set("NoNewPrivileges", true),
	)
}
