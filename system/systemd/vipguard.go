package systemd

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

// VIPGuardUser is the user ID and group ID of the virtual IP guard, which precedes those of clusters.
const VIPGuardUser = int(model.FirstOSUser) - 1

const (
	vipGuardAccount      = "pgctl-vip"
	vipGuardUnit         = "pgctl-vip-guard.service"
	vipGuardRestartDelay = time.Second
)

// EnsureVIPGuard runs p in the transient unit of the virtual IP guard, unless that exists. Like the addresses, the unit
// outlives the daemon and ends with a reboot. With restart, an existing unit is restarted, so that it runs the current
// binary. It runs as VIPGuardUser, whose account is created if needed. It fails like Start.
func EnsureVIPGuard(ctx context.Context, p Command, restart bool) error {
	id := uint32(VIPGuardUser)
	if err := ensureAccount(ctx, id, vipGuardAccount, "pgctl virtual IP guard"); err != nil {
		return err
	}

	p.Credential = &syscall.Credential{Uid: id, Gid: id}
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

// filter is the value of a property that allows or denies a list of names.
type filter struct {
	Allow bool
	Names []string
}

// vipGuardProperties has nothing that needs a mount namespace, which could touch or pin a failed disk. Without Unix
// sockets, the guard reaches neither systemd nor an instance's socket.
func vipGuardProperties(p Command) []property {
	const capabilities = uint64(1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW)
	return append(commandProperties(p),
		set("Description", "pgctl virtual IP guard"),
		set("Environment", []string{"GOMAXPROCS=1"}), // fewer threads wake up for each check
		set("Restart", "always"),
		set("RestartUSec", uint64(vipGuardRestartDelay.Microseconds())),
		set("StartLimitIntervalUSec", uint64(0)),
		set("OOMScoreAdjust", int32(-999)),
		set("CapabilityBoundingSet", capabilities),
		set("AmbientCapabilities", capabilities),
		set("NoNewPrivileges", true),
		set("RestrictAddressFamilies", filter{true, []string{"AF_PACKET", "AF_NETLINK", "AF_INET", "AF_INET6"}}),
		set("SystemCallArchitectures", []string{"native"}),
		set("SystemCallFilter", filter{true, []string{"@system-service"}}),
		set("SystemCallErrorNumber", int32(unix.EPERM)), // a newer Go runtime may try a call that it can do without
		set("RestrictNamespaces", uint64(0)),
		set("RestrictRealtime", true),
		set("RestrictSUIDSGID", true),
		set("LockPersonality", true),
		set("MemoryDenyWriteExecute", true),
		set("DevicePolicy", "closed"),
		set("LimitFSIZE", uint64(0)), // it writes to no file
	)
}
