// Package fetch reads the manifest files of a git branch.
//
// A repository is untrusted input, and the daemon that reads it also runs failovers. So the work is done by a child
// process with limits on memory, time and priority. Nothing is checked out, so no link is ever followed.
package fetch

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/system/process"
)

// Limits of the child process.
const (
	timeout   = time.Minute
	maxMemory = 512 << 20 // bytes of address space, beyond what it has when it starts
	nobody    = 65534     // the kernel's overflow user and group
)

// Request selects the files to read.
type Request struct {
	URL    string
	Branch string // empty selects the default branch
	Path   string // a directory; empty selects the root
	// Known is a commit whose files the caller has. If the branch is at that commit, no files are returned.
	Known       string
	Credentials map[string][]byte // see KeyUsername and the following constants
}

// Snapshot is the content of a branch.
type Snapshot struct {
	Commit string
	Files  []File // sorted by path
}

// Fetch runs the current executable with the arguments of [Command], for which it must serve [ReadConfined]. Its
// errors may be shown to the user who configured the URL.
func Fetch(ctx context.Context, request Request) (Snapshot, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the fetch took longer than %v", timeout))
	defer cancel()
	child := process.Child{
		Name: "git-" + rand.Text(), Args: Command(), Env: os.Environ(), Dir: "/",
		MaxLine: 16 << 20, // all files, in base64
	}
	snapshot, err := process.RunChild[Request, Snapshot](ctx, child, request, nil)
	if err != nil && outOfMemory.MatchString(err.Error()) {
		err = fmt.Errorf("reading the repository needs more than %d MiB of memory", maxMemory>>20)
	}
	return snapshot, err
}

// outOfMemory matches the ways in which the Go runtime, with or without the race detector, fails at RLIMIT_AS.
var outOfMemory = regexp.MustCompile(`out of memory|cannot allocate memory|address space collisions`)

// Read is the work of the child job of [Fetch]. It may irreversibly give up root. It reports nothing and returns an
// error if the repository cannot be read, lacks the branch or the directory, or exceeds a limit.
func Read(ctx context.Context, request Request, report func(Snapshot)) error {
	snapshot, err := read(ctx, request)
	if err != nil {
		return err
	}
	report(snapshot)
	return nil
}

// ReadConfined is like [Read], but first limits the memory of this process, and fails if it cannot.
func ReadConfined(ctx context.Context, request Request, report func(Snapshot)) error {
	if err := confine(); err != nil {
		return err
	}
	return Read(ctx, request, report)
}

// confine irreversibly limits the memory of this process. It fails if /proc/self/status cannot be read or setrlimit(2)
// refuses; the process must then read no repository.
func confine() error {
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // may be forbidden in a container
	self, err := procfs.Self()
	if err != nil {
		return err
	}
	status, err := self.NewStatus()
	if err != nil {
		return err
	}

	debug.SetMemoryLimit(maxMemory / 2)
	// RLIMIT_DATA would let one allocation of any size pass, because Go maps it over address space that it has reserved.
	limit := status.VmSize + maxMemory
	return errors.Join(
		syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}),
		syscall.Setrlimit(syscall.RLIMIT_AS, &syscall.Rlimit{Cur: limit, Max: limit}))
}

// dropPrivileges gives up root before the process talks to a remote host. It has no effect for any other user, or in
// a user namespace without that ID.
func dropPrivileges() {
	_ = syscall.Setgroups(nil)
	_ = syscall.Setgid(nobody)
	_ = syscall.Setuid(nobody)
}

// Command returns the arguments with which pgctl serves [ReadConfined].
func Command() []string { return process.JobCommand("git-fetch") }
