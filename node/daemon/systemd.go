package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strconv"
	"syscall"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/pgctl/pgctl/internal/clock"
)

// keepaliveInterval leaves most of the unit's WatchdogSec as slack for an overloaded host.
const keepaliveInterval = 2 * time.Second

// systemdWatchdog returns the liveness callback for the node, which calls it once per heartbeat with the name of a
// stalled loop, or "". On a stall, systemd aborts the daemon, which dumps all goroutine stacks to the journal, and
// restarts it.
//
// A daemon that cannot even report a stall is aborted after WatchdogSec. That setting must exceed any tolerated pause
// of the whole host, because systemd's timer counts such pauses.
func systemdWatchdog(log *slog.Logger) func(stalledLoop string) {
	var sentAt time.Duration
	return func(stalledLoop string) {
		switch now := clock.SinceBoot(); {
		case stalledLoop != "":
			log.Error("daemon loop is stalled; requesting a restart from systemd", "loop", stalledLoop)
			notifySystemd(log, "WATCHDOG=trigger")
		case now-sentAt >= keepaliveInterval:
			sentAt = now
			notifySystemd(log, systemd.SdNotifyWatchdog)
		}
	}
}

// prioritizeSession gives the daemon's session the nice value of its unit. Without the cgroup CPU controller, a kernel
// with autogroups weighs sessions instead of processes, and each PostgreSQL process is one; see sched(7).
func prioritizeSession(ctx context.Context, log *slog.Logger) {
	priority, err := syscall.Getpriority(syscall.PRIO_PROCESS, 0) // 20 minus the nice value
	if err != nil {
		return
	}

	for range 10 { // the kernel accepts one change per 100 ms from all processes together
		err = os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(20-priority)), 0o600)
		if !errors.Is(err, syscall.EAGAIN) || clock.Sleep(ctx, 110*time.Millisecond) != nil {
			break
		}
	}
	if err != nil {
		log.Debug("failed to set the priority of the daemon's session", "error", err)
	}
}

// notifySystemd sends an sd_notify(3) message. It does nothing if the daemon was not started by systemd.
func notifySystemd(log *slog.Logger, state string) {
	if _, err := systemd.SdNotify(false, state); err != nil {
		log.Warn("failed to notify systemd", "state", state, "error", err)
	}
}
