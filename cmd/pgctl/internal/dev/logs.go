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

// CopyLogs writes the hosts' daemon logs to w, prefixing each line with the host name if there are several hosts. If
// follow is set, it keeps copying new lines until ctx is done. It returns the first error from reading a log or writing
// to w; a missing log and the end of ctx are not errors.
func CopyLogs(ctx context.Context, w io.Writer, hosts []Host, follow bool) error {
	offsets := make([]int64, len(hosts))
	for {
		for i, h := range hosts {
			prefix := ""
			if len(hosts) > 1 {
				prefix = h.Name + "  "
			}
			n, err := copyLines(w, h.logFile(), offsets[i], prefix)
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

// copyLines copies the complete lines after offset from a file to w and returns the number of bytes consumed.
func copyLines(w io.Writer, path string, offset int64, prefix string) (int64, error) {
	file, err := os.Open(path)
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
		if _, err := io.WriteString(w, prefix+line); err != nil {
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
