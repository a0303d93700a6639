package daemon

import (
	"log/slog"

	systemd "github.com/coreos/go-systemd/v22/daemon"
)

// feedEvery is how often systemd hears that the daemon works, in heartbeats: three times within the unit's WatchdogSec.
const feedEvery = 10

// tellSystemd returns what is told every heartbeat whether the daemon's loops turn. systemd ends one that hangs, with the
// stacks of all goroutines in the journal, and starts it anew. A daemon that cannot even say so is ended when it has said
// nothing for WatchdogSec: that has to be longer than a host may stand still, since systemd's clock goes on meanwhile.
func tellSystemd(log *slog.Logger) func(hangs string) {
	beats := 0
	return func(hangs string) {
		beats++
		switch {
		case hangs != "":
			log.Error("a loop of the daemon hangs: it has to be started anew", "loop", hangs)
			notify(log, "WATCHDOG=trigger")
		case beats%feedEvery == 0:
			notify(log, systemd.SdNotifyWatchdog)
		}
	}
}

// notify tells systemd something, if it runs the daemon.
func notify(log *slog.Logger, state string) {
	if _, err := systemd.SdNotify(false, state); err != nil {
		log.Warn("systemd was not told", "state", state, "error", err)
	}
}
