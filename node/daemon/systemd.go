package daemon

import (
	"log/slog"

	systemd "github.com/coreos/go-systemd/v22/daemon"
)

// heartbeatsPerKeepalive yields three watchdog keep-alives within the unit's WatchdogSec.
const heartbeatsPerKeepalive = 10

// systemdWatchdog returns the liveness callback for the node, which calls it once per heartbeat with the name of a
// stalled loop, or "". On a stall, systemd aborts the daemon, which dumps all goroutine stacks to the journal, and
// restarts it.
//
// A daemon that cannot even report a stall is aborted after WatchdogSec. That setting must exceed any tolerated pause
// of the whole host, because systemd's timer counts such pauses.
func systemdWatchdog(log *slog.Logger) func(stalledLoop string) {
	heartbeats := 0
	return func(stalledLoop string) {
		heartbeats++
		switch {
		case stalledLoop != "":
			log.Error("daemon loop is stalled; requesting a restart from systemd", "loop", stalledLoop)
			notifySystemd(log, "WATCHDOG=trigger")
		case heartbeats%heartbeatsPerKeepalive == 0:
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
