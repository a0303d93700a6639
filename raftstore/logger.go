package raftstore

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// raftLogger returns an hclog.Logger that forwards to log.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(slogSink{log})
	return l
}

// unreachableMessages are logged by Raft several times a second while a server is down. They are demoted to
// debug level, since the transport logs the cause at a limited rate.
var unreachableMessages = []string{
	"failed to make requestVote RPC", "failed to appendEntries to", "failed to heartbeat to", "failed to contact",
	"Election timeout reached, restarting election",
}

type slogSink struct{ log *slog.Logger }

// Accept implements hclog.SinkAdapter. Raft's info messages are logged at debug level.
func (s slogSink) Accept(name string, level hclog.Level, message string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Warn:
		to = slog.LevelWarn
	case hclog.Error:
		to = slog.LevelError
	}
	if slices.Contains(unreachableMessages, message) {
		to = slog.LevelDebug
	}
	s.log.Log(context.Background(), to, strings.TrimSpace(name+": "+message), args...)
}
