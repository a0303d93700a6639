package api

import "time"

// Logs is the response to GET /v1/clusters/{name}/logs.
type Logs struct {
	Meta
	Entries  []LogEntry   `json:"entries"`            // oldest first
	Cursor   string       `json:"cursor"`             // pass as ?after= to read the entries that follow
	More     bool         `json:"more,omitempty"`     // entries may follow already, so do not wait before continuing
	Problems []LogProblem `json:"problems,omitempty"` // instances whose entries are missing from this response
}

// LogSeverities lists the severities of a LogEntry in ascending order, which is that of client_min_messages.
var LogSeverities = []string{"DEBUG", "LOG", "INFO", "NOTICE", "WARNING", "ERROR", "FATAL", "PANIC"}

// LogEntry is a message in PostgreSQL's log. Its text comes from database clients and may contain anything.
type LogEntry struct {
	Time      time.Time `json:"time,omitzero"` // by the host's clock; zero if log_line_prefix has no time stamp
	Instance  string    `json:"instance"`
	PID       int       `json:"pid,omitempty"`
	Severity  string    `json:"severity,omitempty"` // such as ERROR; empty for the output of other programs
	Session   string    `json:"session,omitempty"`  // the rest of the line prefix; by default user@database application
	Message   string    `json:"message"`
	Details   string    `json:"details,omitempty"`   // the DETAIL, HINT, CONTEXT and STATEMENT lines, with their labels
	Truncated bool      `json:"truncated,omitempty"` // the entry exceeded 32 KiB
}

// LogProblem is the reason why entries of an instance are missing.
type LogProblem struct {
	Instance string `json:"instance"`
	Message  string `json:"message"`
}
