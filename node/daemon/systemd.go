package daemon

import (
	"log/slog"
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

// notifySystemd sends an sd_notify(3) message. It does nothing if the daemon was not started by systemd.
func notifySystemd(log *slog.Logger, state string) {
	if _, err := systemd.SdNotify(false, state); err != nil {
		log.Warn("failed to notify systemd", "state", state, "error", err)
	}
}
