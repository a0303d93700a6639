// Package foreign finds and talks to the PostgreSQL servers and Patronis of this host that pgctl does not manage. It is
// for a root process outside the daemon's sandbox, or for the OS user that runs them.
//
// Any user can start a process that looks like Patroni, and a server's superusers control its paths. So everything is
// done as a [User] that the caller names, and the processes of other users are ignored.
package foreign

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/system/userfs"
)

// A Process is a program as it was started. Args and Env may hold secrets.
type Process struct {
	PID  int      `json:"pid"`
	User User     `json:"-"`
	Args []string `json:"args"` // without a Python interpreter and its options
	Env  []string `json:"env"`
	Dir  string   `json:"dir"` // working directory
}

// String omits the secrets.
func (p Process) String() string { return fmt.Sprint("process ", p.PID) }

// Processes returns those of the user that run a program with one of the given file names, outside containers. It
// fails if /proc cannot be listed.
func (u User) Processes(programs ...string) (found []Process, err error) {
	all, err := procfs.AllProcs()
	for _, proc := range all {
		args := argumentsOf(proc, programs)
		if args == nil || !u.runs(proc) {
			continue
		}

		env, envErr := proc.Environ()
		dir, dirErr := proc.Cwd()
		if errors.Join(envErr, dirErr) == nil && isOnHost(proc) {
			found = append(found, Process{PID: proc.PID, User: u, Args: args, Env: env, Dir: dir})
		}
	}
	return found, err
}

// Strangers returns those of the named programs that neither the user nor this process's runs, outside containers.
func (u User) Strangers(programs ...string) (found []string) {
	all, _ := procfs.AllProcs() // empty without /proc
	for _, proc := range all {
		args := argumentsOf(proc, programs)
		if args != nil && !u.runs(proc) && !(User{}).runs(proc) && isOnHost(proc) {
			found = append(found, filepath.Base(args[0]))
		}
	}

	slices.Sort(found)
	return slices.Compact(found)
}

// argumentsOf returns the value of Process.Args, or nil unless proc runs one of the programs.
func argumentsOf(proc procfs.Proc, programs []string) []string {
	args, _ := proc.CmdLine() // it may have exited
	args = withoutInterpreter(args)
	if len(args) == 0 || !slices.Contains(programs, filepath.Base(args[0])) {
		return nil
	}
	return args
}

func isOnHost(proc procfs.Proc) bool {
	return userfs.Own.SameFile("/", fmt.Sprintf("/proc/%d/root", proc.PID))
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

// ReadFile reads a file as the process would. It fails like [User.ReadFile].
func (p Process) ReadFile(path string) ([]byte, error) { return p.User.ReadFile(Resolve(p.Dir, path)) }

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
