package control

import (
	"regexp"
	"strings"
)

// The messages that tell why a postmaster has exited. Their details, which may quote a query, are on other lines.
var (
	shutdownMessage = regexp.MustCompile(`^(?:00000: )?received (?:smart|fast) shutdown request`)
	crashMessage    = regexp.MustCompile(`^(?:00000: )?` +
		`(?:[\w "]+ \(PID \d+\) was terminated by signal|startup process \(PID \d+\) exited with)`)
)

// ExitReason returns the log message that tells why the last postmaster has exited, or "" if the end of the log has
// none or cannot be read. requested is true if the log shows an orderly shutdown instead, as before a reboot.
func (i *Instance) ExitReason() (reason string, requested bool) {
	text, err := i.logTail(256 << 10) // each client that is turned away meanwhile adds a line
	if err != nil {
		return "", false
	}
	return parseExitReason(text)
}

func parseExitReason(log string) (reason string, requested bool) {
	if starts := readyMessage.FindAllStringIndex(log, -1); starts != nil {
		log = log[starts[len(starts)-1][0]:]
	}

	for line := range strings.SplitSeq(log, "\n") {
		prefix, message, _ := strings.Cut(line, ":  ")
		switch {
		case strings.HasPrefix(line, "\t"): // continues a message
		case strings.HasSuffix(prefix, "PANIC"):
			return "PANIC: " + message, false
		case !strings.HasSuffix(prefix, "LOG"):
		case crashMessage.MatchString(message):
			return message, false
		case shutdownMessage.MatchString(message):
			return "", true
		}
	}
	return "", false
}
