// Package fetch reads the manifest files of a git branch.
//
// A repository is untrusted input, and the daemon that reads it also runs failovers. So the work is done by a child
// process with limits on memory, time and priority. Nothing is checked out, so no link is ever followed.
package fetch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/provision/process"
)

// Limits of the child process.
const (
	timeout   = time.Minute
	maxMemory = 512 << 20        // bytes of address space, beyond what it has when it starts
	maxOutput = 2 * maxTotalSize // JSON holds the files in base64
	nobody    = 65534            // the kernel's overflow user and group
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

type response struct {
	Snapshot
	Error string
}

// Fetch runs the current executable with the arguments "sync fetch", which must call [Confine] and [Serve]. Its
// errors may be shown to the user who configured the URL.
func Fetch(ctx context.Context, request Request) (Snapshot, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the fetch took longer than %v", timeout))
	defer cancel()
	input, _ := json.Marshal(request) // cannot fail
	stdout, stderr := &cappedBuffer{limit: maxOutput}, &cappedBuffer{limit: 4 << 10}
	// The link stays valid when an upgrade replaces the file.
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "sync", "fetch")
	cmd.Args[0] = os.Args[0]
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	err := cmd.Run()
	var out response
	switch crash := string(stderr.data); {
	case ctx.Err() != nil:
		return Snapshot{}, context.Cause(ctx)
	case outOfMemory.MatchString(crash):
		return Snapshot{}, fmt.Errorf("reading the repository needs more than %d MiB of memory", maxMemory>>20)
	case err != nil:
		firstLine, _, _ := strings.Cut(crash, "\n")
		return Snapshot{}, fmt.Errorf("the fetch failed: %w: %s", err, firstLine)
	case json.Unmarshal(stdout.data, &out) != nil:
		return Snapshot{}, errors.New("the result of the fetch is malformed or too large")
	case out.Error != "":
		return Snapshot{}, errors.New(out.Error)
	}
	return out.Snapshot, nil
}

// outOfMemory matches the ways in which the Go runtime, with or without the race detector, fails at RLIMIT_AS.
var outOfMemory = regexp.MustCompile(`out of memory|cannot allocate memory|address space collisions`)

// cappedBuffer discards what exceeds its limit.
type cappedBuffer struct {
	data  []byte
	limit int
}

func (b *cappedBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p[:min(len(p), b.limit-len(b.data))]...)
	return len(p), nil
}

// Serve is the child process of [Fetch]. It may irreversibly give up root.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	var request Request
	if err := json.NewDecoder(in).Decode(&request); err != nil {
		return errors.New("malformed request") // the error could quote credentials
	}
	snapshot, err := read(ctx, request)
	if err != nil {
		return json.NewEncoder(out).Encode(response{Error: err.Error()})
	}
	return json.NewEncoder(out).Encode(response{Snapshot: snapshot})
}

// Confine irreversibly limits the time, priority and memory of this process.
func Confine() error {
	time.AfterFunc(2*timeout, func() { os.Exit(1) }) // in case the daemon has died
	// Either may be forbidden in a container.
	_ = syscall.Setpriority(syscall.PRIO_PGRP, 0, process.JobNice)
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)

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
