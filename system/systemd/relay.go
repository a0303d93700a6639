package systemd

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/pgctl/pgctl/internal/clock"
)

const (
	// RelayUnit is the transient unit of the relay to repositories.
	RelayUnit = "pgctl-relay.service"

	relayAccount      = "pgctl-relay"
	relayDescription  = "pgctl relay to repositories"
	relayRestartDelay = 100 * time.Millisecond
	relayWatchdog     = time.Minute // like that of the daemon
	usageStatus       = 2           // of pgctl
)

// exitStatuses is the value of a property that lists exit statuses and signals.
type exitStatuses struct{ Statuses, Signals []int32 }

// RelayAccount returns the account of the relay, which it creates if needed. That has no fixed ID, because a container
// may lack those around the IDs of clusters.
func RelayAccount(ctx context.Context) (*user.User, error) {
	account, err := user.Lookup(relayAccount)
	if _, missing := errors.AsType[user.UnknownUserError](err); !missing {
		return account, err
	}

	line := fmt.Sprintf("u %s - %q", relayAccount, relayDescription)
	if err := createAccount(ctx, "pgctl-user@relay.service", line); err != nil {
		return nil, fmt.Errorf("create the OS user %s: %w", relayAccount, err)
	}
	return user.Lookup(relayAccount)
}

// KeepAlive tells systemd that this process is not frozen, until ctx is done. It returns at once unless the process
// has a watchdog.
func KeepAlive(ctx context.Context) {
	timeout, _ := daemon.SdWatchdogEnabled(false) // 0 after an error
	for timeout > 0 && clock.Sleep(ctx, timeout/10) == nil {
		_, _ = daemon.SdNotify(false, daemon.SdNotifyWatchdog) // if all fail, systemd restarts the process
	}
}

// EnsureRelay runs p in RelayUnit, unless that exists. The unit outlives the daemon and ends with a reboot. p must
// call KeepAlive. EnsureRelay fails like Start.
func EnsureRelay(ctx context.Context, p Command) error {
	relay := helper{unit: RelayUnit, description: relayDescription}
	return relay.ensure(ctx, p, false,
		set("RestartUSec", uint64(relayRestartDelay.Microseconds())),
		// After a rollback, the binary may not know the command.
		set("RestartPreventExitStatus", exitStatuses{Statuses: []int32{usageStatus}}),
		set("WatchdogUSec", uint64(relayWatchdog.Microseconds())),
		set("NotifyAccess", "main"),
		set("OOMScoreAdjust", int32(-900)), // like a postmaster
		set("LimitCORE", uint64(0)),        // its memory has the keys of all clusters
		set("CapabilityBoundingSet", uint64(0)),
		set("RestrictAddressFamilies", filter{true, []string{"AF_UNIX", "AF_INET", "AF_INET6"}}),
	)
}
