// Package foreign finds and talks to the PostgreSQL servers and Patronis of this host that pgctl does not manage. It is
// for a root process outside the daemon's sandbox, or for the OS user that runs them.
//
// Any user can start a process that looks like Patroni. Its files are therefore read, and its programs run, as that
// user, and it counts only for a data directory that the user owns.
package foreign

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/system/userfs"
)

// A Process is a program as it was started. Args and Env may hold secrets.
type Process struct {
	PID  int      `json:"pid"`
	UID  uint32   `json:"uid"`
	Args []string `json:"args"` // without a Python interpreter and its options
	Env  []string `json:"env"`
	Dir  string   `json:"dir"` // working directory
}

// String omits the secrets.
func (p Process) String() string { return fmt.Sprint("process ", p.PID) }

// Processes returns those that run a program with one of the given file names, outside containers. It fails if /proc
// cannot be listed.
func Processes(programs ...string) (found []Process, err error) {
	all, err := procfs.AllProcs()
	for _, proc := range all {
		args, _ := proc.CmdLine() // it may have exited
		args = withoutInterpreter(args)
		if len(args) == 0 || !slices.Contains(programs, filepath.Base(args[0])) {
			continue
		}

		status, statusErr := proc.NewStatus()
		env, envErr := proc.Environ()
		dir, dirErr := proc.Cwd()
		if errors.Join(statusErr, envErr, dirErr) == nil && SameFile("/", fmt.Sprintf("/proc/%d/root", proc.PID)) {
			found = append(found, Process{PID: proc.PID, UID: uint32(status.UIDs[0]), Args: args, Env: env, Dir: dir})
		}
	}
	return found, err
}

func withoutInterpreter(args []string) []string {
	if len(args) == 0 || !strings.Contains(filepath.Base(args[0]), "python") {
		return args
	}

	args = args[1:]
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		args = args[1:]
	}
	return args
}

// Getenv returns the value of a variable of the process, or "".
func (p Process) Getenv(name string) string {
	for _, variable := range p.Env {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// ReadFile reads a file as the process would. It fails like [ReadFile].
func (p Process) ReadFile(path string) ([]byte, error) { return ReadFile(p.UID, Resolve(p.Dir, path)) }

// ReadFile reads a file with the permissions of a user, and follows links. It fails like [userfs.Files.ReadFile], or if
// the user has no account.
func ReadFile(uid uint32, path string) ([]byte, error) {
	credential, err := credentialOf(uid)
	if err != nil {
		return nil, err
	}
	return userfs.As(credential).ReadFile(RealPath(path))
}

// credentialOf returns nil for the user of this process.
func credentialOf(uid uint32) (*syscall.Credential, error) {
	if int(uid) == os.Geteuid() {
		return nil, nil
	}

	account, err := user.LookupId(fmt.Sprint(uid))
	if err != nil {
		return nil, err
	}
	return userfs.CredentialOf(account)
}

// OwnerOf returns the user ID of a file's owner. It fails like os.Stat.
func OwnerOf(path string) (uint32, error) {
	info, err := userfs.Own.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Sys().(*syscall.Stat_t).Uid, nil
}

// SameFile reports whether both paths lead to the same existing file.
func SameFile(a, b string) bool {
	first, firstErr := userfs.Own.Stat(a)
	second, secondErr := userfs.Own.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// RealPath returns path without symbolic links, or unchanged if it leads nowhere.
func RealPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil { //nolint:forbidigo // opens nothing
		return resolved
	}
	return path
}

// Resolve returns what path means in the directory dir. An empty path stays empty.
func Resolve(dir, path string) string {
	switch {
	case path == "":
		return ""
	case filepath.IsAbs(path):
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}
