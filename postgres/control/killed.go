package control

import (
	"regexp"
	"strings"
)

// KilledProcess is a child of the postmaster that SIGKILL has ended.
type KilledProcess struct {
	Name  string // as in "server process (PID 4711)"
	Query string // with its constants, and possibly cut off; empty if it ran none, or if log_error_verbosity is terse
}

// The messages of the postmaster. A line that begins with a tab continues a message, and may be part of a query.
var (
	readyMessage  = regexp.MustCompile(`(?m)^(?:[^\t\n].*)?LOG:  (?:00000: )?database system is ready to accept`)
	killedMessage = regexp.MustCompile(`(?m)^(?:[^\t\n].*?)??LOG:  (?:00000: )?([\w "]+ \(PID \d+\)) ` +
		`was terminated by signal 9\b.*(?:\n.*?DETAIL:  Failed process was running: (.*(?:\n\t.*)*))?`)
)

// KilledProcess returns the process whose death by SIGKILL has made the last postmaster exit. It returns false if the
// end of the log shows none, or cannot be read.
func (i *Instance) KilledProcess() (KilledProcess, bool) {
	text, err := i.logTail(256 << 10) // each client that is turned away meanwhile adds a line
	if err != nil {
		return KilledProcess{}, false
	}
	return parseKilledProcess(text)
}

func parseKilledProcess(log string) (KilledProcess, bool) {
	if !strings.Contains(log, "by signal 9") {
		return KilledProcess{}, false
	}
	if starts := readyMessage.FindAllStringIndex(log, -1); starts != nil {
		log = log[starts[len(starts)-1][0]:]
	}

	match := killedMessage.FindStringSubmatch(log)
	if match == nil {
		return KilledProcess{}, false
	}
	return KilledProcess{Name: match[1], Query: match[2]}, true
}
