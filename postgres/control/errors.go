package control

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

// withHint adds a suggested fix to an error that the host has caused and that has none. Other errors and nil are
// returned unchanged.
func (h *Handle) withHint(err error) error {
	if err == nil {
		return nil
	}
	if hint := h.hint(err); hint != "" && model.AsError(err).Hint == "" {
		return model.AsError(err).WithHint("%s", hint)
	}
	return err
}

// hint returns a suggested fix for err, or "". Failures of PostgreSQL binaries can only be recognized by
// their text.
func (h *Handle) hint(err error) string {
	text := err.Error()
	switch {
	case strings.Contains(text, "Address already in use"):
		return fmt.Sprintf("port %d is in use: find the process with ss -ltnp 'sport = :%d' and stop it",
			h.Port, h.Port)
	case isDiskFull(err) && strings.Contains(text, pgdata.TablespaceDir+"/"):
		return "free up space on the file system of that tablespace; see the links in " + h.file(pgdata.TablespaceDir)
	case isDiskFull(err):
		return "free up space on the file system of " + h.Data
	case errors.Is(err, syscall.EROFS), strings.Contains(text, "Read-only file system"):
		return "the file system of " + h.Data + " is read-only: check the kernel log"
	case errors.Is(err, fs.ErrPermission), strings.Contains(text, "Permission denied"):
		return fmt.Sprintf("%s and its parent directories must be accessible to user %s, who must own all files in %s",
			h.Data, h.owner(), h.PGData())
	}
	return ""
}

// isDiskFull reports whether err indicates a full disk or an exceeded quota.
func isDiskFull(err error) bool {
	text := err.Error()
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		strings.Contains(text, syscall.ENOSPC.Error()) || strings.Contains(text, "No space left on device")
}

// owner describes the OS user that runs PostgreSQL, for use in messages.
func (h *Handle) owner() string {
	if h.User != 0 {
		return h.User.Name()
	}
	if h.credential != nil {
		return h.OSUser
	}
	return fmt.Sprintf("ID %d", h.uid)
}

// binaryPath returns the path of a PostgreSQL binary, or model.CodeUnavailable if it is missing.
func (h *Handle) binaryPath(name string) (string, error) {
	path := filepath.Join(h.Version.Bin, name)
	if _, err := userfs.Own.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return "", model.Errorf(model.CodeUnavailable, "binary %s not found", path).
			WithHint("reinstall PostgreSQL %d, or add its directory to postgres_paths", h.Version.Major)
	}
	return path, nil
}

// StartupError reports that PostgreSQL exited during startup.
type StartupError struct{ err *model.Error }

// Error returns the last log messages and a hint.
func (e *StartupError) Error() string { return e.err.Error() }

// Unwrap returns the underlying *model.Error.
func (e *StartupError) Unwrap() error { return e.err }

// StartupFailure builds a *StartupError from the end of the PostgreSQL log. It waits up to 200 ms for a FATAL
// or PANIC message to appear there.
func (i *Instance) StartupFailure() error {
	messages := i.lastMessages()
	for range 20 { // the logging collector may still be writing after the postmaster has exited
		if strings.Contains(messages, "FATAL") || strings.Contains(messages, "PANIC") {
			break
		}
		time.Sleep(10 * time.Millisecond)
		messages = i.lastMessages()
	}

	err := model.Errorf(model.CodeUnavailable, "%s exited during startup: %s", i.Name, messages)
	hint := i.hint(err)
	if hint == "" {
		hint = "for details see " + i.ServerLog()
	}
	return &StartupError{err.WithHint("%s", hint)}
}
