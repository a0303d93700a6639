package dev

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

// LogLine is a line of a daemon's log.
type LogLine struct {
	Host string `json:"host"`
	Text string `json:"text"` // without the newline
}

// Before reports whether the line begins with a time, as those of log/slog do, and that is before t.
func (l LogLine) Before(t time.Time) bool {
	first, _, _ := strings.Cut(l.Text, " ")
	logged, err := time.Parse(time.RFC3339, strings.TrimPrefix(first, "time="))
	return err == nil && logged.Before(t)
}

// CopyLogs passes the lines of the hosts' daemon logs to emit. If follow is set, it keeps passing new lines until ctx
// is done. It returns the first error from reading a log or from emit; a missing log and the end of ctx are not errors.
func CopyLogs(ctx context.Context, hosts []Host, follow bool, emit func(LogLine) error) error {
	offsets := make([]int64, len(hosts))
	for {
		for i, h := range hosts {
			n, err := h.copyLines(offsets[i], emit)
			if err != nil {
				return err
			}
			offsets[i] += n
		}

		if !follow || clock.Sleep(ctx, 200*time.Millisecond) != nil {
			return nil
		}
	}
}

// copyLines emits the complete lines of the log after offset, and returns the number of bytes consumed.
func (h Host) copyLines(offset int64, emit func(LogLine) error) (int64, error) {
	file, err := os.Open(h.logFile())
	if os.IsNotExist(err) {
		return 0, nil // never started
	}
	if err != nil {
		return 0, err
	}
	defer file.Close()

	text, err := io.ReadAll(io.NewSectionReader(file, offset, 1<<30))
	if err != nil {
		return 0, err
	}

	end := strings.LastIndexByte(string(text), '\n') + 1
	for line := range strings.Lines(string(text[:end])) {
		if err := emit(LogLine{Host: h.Name, Text: strings.TrimSuffix(line, "\n")}); err != nil {
			return 0, err
		}
	}
	return int64(end), nil
}

// tail returns the last lines of a file, or the error message if it cannot be read.
func tail(path string, lines int) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// saveLogs copies the daemon and PostgreSQL logs to a temporary directory and reports its path.
func (p *Playground) saveLogs(progress ProgressFunc) {
	var logs []string
	for _, h := range p.Hosts() {
		_ = filepath.WalkDir(h.Dir, func(path string, entry os.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && filepath.Ext(path) == ".log" {
				logs = append(logs, path)
			}
			return nil // skip unreadable entries
		})
	}
	if len(logs) == 0 {
		return
	}

	dir, err := p.copyToTempDir(logs)
	if err != nil {
		progress("failed to save logs: %v", err)
		return
	}
	progress("logs saved in %s", dir)
}

// copyToTempDir copies files of the playground to a new temporary directory, named after their paths, and returns it.
func (p *Playground) copyToTempDir(paths []string) (string, error) {
	dir, err := os.MkdirTemp("", "pgctl-demo-logs-")
	if err != nil {
		return "", err
	}

	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		name := strings.ReplaceAll(strings.TrimPrefix(path, p.Dir+"/"), "/", "_")
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return "", err
		}
	}
	return dir, nil
}
