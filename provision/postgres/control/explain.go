package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// withHint adds what to do about an error whose cause lies in the instance's surroundings: nil for nil.
// Programs of PostgreSQL tell only by their messages.
func (i *Instance) withHint(err error) error {
	if err == nil {
		return nil
	}
	if hint := i.hint(err); hint != "" {
		return fmt.Errorf("%w (%s)", err, hint)
	}
	return err
}

// Elsewhere says whether the cause of an error lies in the instance's surroundings, and not in itself or its configuration.
func (i *Instance) Elsewhere(err error) bool { return i.hint(err) != "" }

func (i *Instance) hint(err error) string {
	text := err.Error()
	switch {
	case strings.Contains(text, "Address already in use"):
		return fmt.Sprintf("another program has port %d: find it with ss -ltnp 'sport = :%d' and end it", i.Port, i.Port)
	case isDiskFull(err):
		return "make room on the file system of " + i.Data
	case errors.Is(err, syscall.EROFS), strings.Contains(text, "Read-only file system"):
		return "the file system of " + i.Data + " is read-only: look at the kernel's messages"
	case errors.Is(err, fs.ErrPermission), strings.Contains(text, "Permission denied"):
		return fmt.Sprintf("%s and all folders above must let the user %s pass, and what is in %s must be its own", i.Data, i.owner(), i.Dir())
	}
	return ""
}

// isDiskFull says whether a disk, or a quota, is used up.
func isDiskFull(err error) bool {
	text := err.Error()
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || strings.Contains(text, syscall.ENOSPC.Error()) ||
		strings.Contains(text, "No space left on device")
}

// owner is the user that runs Postgres, for people.
func (i *Instance) owner() string {
	if i.credential != nil {
		return i.OSUser
	}
	return fmt.Sprintf("with the id %d", i.uid)
}

// binaryPath is the path of a program of the installation; CodeUnavailable when it is gone.
func (i *Instance) binaryPath(name string) (string, error) {
	path := filepath.Join(i.Version.Bin, name)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return "", model.Errorf(model.CodeUnavailable, "the program %s is gone", path).
			WithHint("install PostgreSQL %d again, or name its folder in postgres_paths", i.Version.Major)
	}
	return path, nil
}

// EndedError is that of a server which ended while it started.
type EndedError struct{ err *model.Error }

// Error has the server's last words, and what to do.
func (e *EndedError) Error() string { return e.err.Error() }

// Unwrap has its code.
func (e *EndedError) Unwrap() error { return e.err }

// Ended is the error of a server that ended while it started: with its last words, and what to do.
func (i *Instance) Ended() error {
	messages := i.lastMessages()
	for range 20 { // with more formats than one, a process of its own writes the log, and ends after the server
		if strings.Contains(messages, "FATAL") || strings.Contains(messages, "PANIC") {
			break
		}
		time.Sleep(10 * time.Millisecond)
		messages = i.lastMessages()
	}
	err := model.Errorf(model.CodeUnavailable, "%s ended while it started: %s", i.Name, messages)
	hint := i.hint(err)
	if hint == "" {
		hint = "more is in " + i.ServerLog()
	}
	return &EndedError{err.WithHint("%s", hint)}
}
