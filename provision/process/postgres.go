package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// parsePIDFile reads the pid and the status (starting, ready, standby, stopping) of a postmaster.pid; the
// status is empty as long as the file is not written to its end.
func parsePIDFile(text string) (pid int, status string, err error) {
	lines := strings.Split(text, "\n")
	pid, err = strconv.Atoi(strings.TrimSpace(lines[0]))
	if err != nil || pid == 0 {
		return 0, "", fmt.Errorf("postmaster.pid begins with %q, not with a process id", lines[0])
	}
	if len(lines) > 7 {
		status = strings.TrimSpace(lines[7])
	}
	return max(pid, -pid), status, nil // a single-user server writes it negative
}

// Find finds the postmaster of a data directory, whoever started it: by its pid file, believed only
// if that process is a postgres which works in the directory. False when there is none.
func (Local) Find(dir string) (pid int, started uint64, status string, running bool) {
	text, err := readFile(filepath.Join(dir, "postmaster.pid"))
	if err != nil {
		return 0, 0, "", false
	}
	pid, status, err = parsePIDFile(string(text))
	if err != nil {
		return 0, 0, "", false
	}
	s, err := readStat(pid)
	if err != nil || !s.running() || !runsInDataDir(pid, filepath.Clean(dir)) && !runsInDataDir(pid, resolve(dir)) {
		return 0, 0, "", false
	}
	return pid, s.started, status, true
}

// readFile reads a file, and waits while this process or the host may open none at all: nobody could say what runs, and a server
// must not pass for gone.
func readFile(path string) ([]byte, error) {
	for {
		text, err := os.ReadFile(path)
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) {
			return text, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Environment is what a process was started with, as name=value; nil when that cannot be read.
func (Local) Environment(pid int) []string {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
	if err != nil || len(text) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}

// Frozen says whether the directory's postmaster was stopped by a signal or a debugger: it lives and does
// nothing.
func (Local) Frozen(dir string) bool {
	pid, started, _, running := Local{}.Find(dir)
	s, err := readStat(pid)
	return running && err == nil && s.started == started && (s.state == 'T' || s.state == 't')
}

// postgresBinaries are those of PostgreSQL that work on a data directory, with it as their own directory.
var postgresBinaries = map[string]bool{
	"postgres": true, "initdb": true, "pg_basebackup": true, "pg_rewind": true,
}

func resolve(dir string) string {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		return real
	}
	return filepath.Clean(dir)
}

// runsInDataDir says whether the process is a program of PostgreSQL in the directory. The kernel marks a
// directory or program that was removed meanwhile.
func runsInDataDir(pid int, dir string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	cwd, err := os.Readlink(proc + "/cwd")
	if err != nil || strings.TrimSuffix(cwd, " (deleted)") != dir {
		return false
	}
	exe, err := os.Readlink(proc + "/exe")
	return err == nil && postgresBinaries[strings.TrimSuffix(filepath.Base(exe), " (deleted)")]
}

// KillAll sends SIGKILL to every program of PostgreSQL that works in the directory, to what they
// started, and to what is left of their sessions, until none is seen.
func (l Local) KillAll(ctx context.Context, dir string) error {
	dir = resolve(dir)
	sessions := map[int]bool{}
	for {
		victims, err := processTree(dir, sessions)
		if err != nil {
			return err
		}
		if len(victims) == 0 {
			return nil
		}
		for _, v := range victims {
			if err := l.Signal(v.pid, v.started, syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
				return fmt.Errorf("kill process %d of %s: %w", v.pid, dir, err)
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%d processes of %s survive SIGKILL: %w", len(victims), dir, ctx.Err())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// processTree finds the directory's processes, their descendants, and the members of sessions which such
// processes lead or led; these are added to sessions.
func processTree(dir string, sessions map[int]bool) ([]stat, error) {
	all, err := listProcesses()
	if err != nil {
		return nil, err
	}
	in := map[int]bool{}
	for _, s := range all {
		if runsInDataDir(s.pid, dir) {
			in[s.pid] = true
			if s.session == s.pid {
				sessions[s.pid] = true
			}
		}
	}
	for grown := true; grown; {
		grown = false
		for _, s := range all {
			if !in[s.pid] && (in[s.parent] || sessions[s.session]) {
				in[s.pid], grown = true, true
			}
		}
	}
	var found []stat
	for _, s := range all {
		if in[s.pid] && s.running() && s.pid != os.Getpid() {
			found = append(found, s)
		}
	}
	return found, nil
}

func listProcesses() ([]stat, error) {
	names, err := filepath.Glob("/proc/[1-9]*")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var all []stat
	for _, name := range names {
		pid, err := strconv.Atoi(filepath.Base(name))
		if err != nil {
			continue
		}
		if s, err := readStat(pid); err == nil { // otherwise it ended meanwhile
			all = append(all, s)
		}
	}
	return all, nil
}

// connectingTitles are the ends of the titles of sessions that no view of the server shows yet: what their client
// may do was decided, or is about to be, by the pg_hba.conf that the postmaster had when it forked them.
var connectingTitles = []string{" initializing", " authentication", ") startup", "[local] startup"}

// EndArriving asks those children of the directory's postmaster to end that are sessions in the making, and
// returns them: pid and when it was started. One that has not read its client's first packet still has the
// postmaster's own title. So has, for a moment, what a primary starts for itself: an archiver that is asked to end
// archives nothing for a minute.
func (l Local) EndArriving(dir string) map[int]uint64 {
	if parent, _, status, running := l.Find(dir); running && status == "ready" {
		awaitTitles(parent)
	}
	return l.terminateChildren(dir, func(pid int, parentTitle string) bool {
		text := title(pid)
		connecting := text == parentTitle && text != ""
		for _, suffix := range connectingTitles {
			connecting = connecting || strings.HasSuffix(text, suffix)
		}
		return connecting
	})
}

// awaitTitles gives the children of a postmaster that were just forked the time to say what they are.
func awaitTitles(parent int) {
	parentTitle := title(parent)
	untitled := func(s stat) bool { return title(s.pid) == parentTitle }
	for range 25 {
		if !slices.ContainsFunc(children(parent), untitled) {
			return
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// EndReceiver asks the WAL receiver of the directory's postmaster to end, and returns it: pid and when it
// was started. Empty when there is none.
func (l Local) EndReceiver(dir string) map[int]uint64 {
	return l.terminateChildren(dir, func(pid int, _ string) bool { return strings.HasPrefix(backendTitle(pid), "walreceiver") })
}

// Recovering looks at the startup process of the directory's postmaster: the segment of WAL that it has read last or waits
// for, "" while it does something else or a disk holds it up; how much it has worked, in ticks of a processor; and whether
// there is a WAL receiver that brings nothing yet. All are empty while one brings it more.
func (l Local) Recovering(dir string) (segment string, cpuTicks uint64, hasReceiver bool) {
	parent, _, _, running := l.Find(dir)
	if !running {
		return "", 0, false
	}
	for _, s := range children(parent) {
		text := backendTitle(s.pid)
		if receiver, receives := strings.CutPrefix(text, "walreceiver"); receives {
			if strings.Contains(receiver, "streaming") {
				return "", 0, false
			}
			hasReceiver = true
		}
		for _, prefix := range []string{"startup recovering ", "startup waiting for "} {
			if name, found := strings.CutPrefix(text, prefix); found && s.state != 'D' {
				segment, cpuTicks = name, s.cpuTicks
			}
		}
	}
	return segment, cpuTicks, hasReceiver
}

// EndArchiver asks the archiver of the directory's postmaster to end, and the command that it runs.
func (l Local) EndArchiver(dir string) {
	for pid := range l.terminateChildren(dir, func(pid int, _ string) bool { return strings.HasPrefix(backendTitle(pid), "archiver") }) {
		_ = syscall.Kill(-pid, syscall.SIGTERM) // it leads a session of its own; no such one is as good
	}
}

// backendTitle is the title of a server's process without what all of them begin with; "" for no such process.
func backendTitle(pid int) string {
	text, titled := strings.CutPrefix(title(pid), "postgres: ")
	if _, after, named := strings.Cut(text, ": "); named { // cluster_name comes first
		text = after
	}
	if !titled {
		return ""
	}
	return text
}

// terminateChildren asks those children of the directory's postmaster to end that are right; own is the postmaster's title.
func (l Local) terminateChildren(dir string, match func(pid int, parentTitle string) bool) map[int]uint64 {
	parent, _, _, running := l.Find(dir)
	if !running {
		return nil
	}
	signalled, parentTitle := map[int]uint64{}, title(parent)
	for _, s := range children(parent) {
		if match(s.pid, parentTitle) && l.Signal(s.pid, s.started, syscall.SIGTERM) == nil {
			signalled[s.pid] = s.started
		}
	}
	return signalled
}

// children are those of a process with a single thread, such as a postmaster. The kernel lists them, if it was
// built so; looking at every process of a host instead takes many times as long.
func children(parent int) (found []stat) {
	pid := strconv.Itoa(parent)
	text, err := os.ReadFile("/proc/" + pid + "/task/" + pid + "/children")
	if err != nil {
		all, _ := listProcesses() // without /proc there is nothing to be found
		return slices.DeleteFunc(all, func(s stat) bool { return s.parent != parent })
	}
	for field := range strings.FieldsSeq(string(text)) {
		child, err := strconv.Atoi(field)
		if err != nil {
			continue
		}
		if s, err := readStat(child); err == nil && s.parent == parent { // otherwise it ended meanwhile
			found = append(found, s)
		}
	}
	return found
}

// title is a process' command line as it is now; "" when it is gone.
func title(pid int) string {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	if err != nil {
		return ""
	}
	return strings.TrimRight(string(text), "\x00 ")
}

// Progress moves with what a recovery or a rewind in the directory reads and writes, in bytes; 0 when
// neither is at work. Where no postmaster runs every process of the host is looked at.
func (l Local) Progress(dir string) (bytes uint64) {
	var all []stat
	if parent, _, _, running := l.Find(dir); running {
		all = children(parent)
	} else {
		all, _ = listProcesses() // without /proc there is nothing to be found
	}
	dir = resolve(dir)
	for _, s := range all {
		if text := title(s.pid); (strings.Contains(text, ": startup") || strings.Contains(text, "pg_rewind")) && runsInDataDir(s.pid, dir) {
			bytes += ioBytes(s.pid)
		}
	}
	return bytes
}

// ioBytes is what a process has read and written, in bytes; 0 when it ended meanwhile.
func ioBytes(pid int) (bytes uint64) {
	counters, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/io")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(counters)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		if n, err := strconv.ParseUint(value, 10, 64); err == nil && (name == "rchar" || name == "wchar") {
			bytes += n
		}
	}
	return bytes
}
