package facts

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/internal/eventually"
)

// children returns the process titles of the postmaster's children by PID.
func (s *instance) children() map[int]string {
	found := map[int]string{}
	proc, err := os.Open("/proc")
	s.must(err)
	defer proc.Close()
	names, err := proc.Readdirnames(0)
	s.must(err)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		if parent, _ := status(pid); parent == s.pid {
			title, _ := os.ReadFile("/proc/" + name + "/cmdline") // empty if the process has exited
			found[pid] = strings.Trim(string(title), "\x00 ")
		}
	}
	return found
}

// status returns the parent and state of a process from /proc. The parent is 0 if the process has exited.
func status(pid int) (parent int, state string) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0, ""
	}
	// The command name may itself contain parentheses.
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	if len(fields) < 2 {
		return 0, ""
	}
	parent, _ = strconv.Atoi(fields[1])
	return parent, fields[0]
}

// find returns the PID of the child whose title starts with "postgres: "+kind, or 0.
func (s *instance) find(kind string) int {
	for pid, title := range s.children() {
		if strings.HasPrefix(title, "postgres: "+kind) {
			return pid
		}
	}
	return 0
}

// child waits for a process of the given kind and returns its PID.
func (s *instance) child(kind string) (pid int) {
	s.Helper()
	eventually.True(s.T, s.name+" has a "+kind, func() bool {
		pid = s.find(kind)
		return pid != 0
	})
	return pid
}

// sender waits for the WAL sender that serves an application name.
func (s *instance) sender(name string) (pid int) {
	s.Helper()
	eventually.True(s.T, s.name+" has a WAL sender for "+name, func() bool {
		sql := "select max(pid) from pg_stat_replication where application_name = '" + name + "'"
		pid, _ = strconv.Atoi(s.query(sql))
		return pid != 0
	})
	return pid
}

// freeze suspends a process, to simulate a hung host or disk, and waits until it has stopped.
func (s *instance) freeze(pid int) {
	s.Helper()
	s.frozen = append(s.frozen, pid)
	s.must(syscall.Kill(pid, syscall.SIGSTOP))
	eventually.True(s.T, "the process is stopped", func() bool {
		_, state := status(pid)
		return state == "T"
	})
}

// freezeBgwriter suspends the background writer, whose periodic WAL records would make positions
// unpredictable.
func (s *instance) freezeBgwriter() *instance {
	s.Helper()
	s.freeze(s.child("background writer"))
	return s
}

// thaw resumes a frozen process.
func (s *instance) thaw(pid int) {
	s.Helper()
	s.frozen = slices.DeleteFunc(s.frozen, func(f int) bool { return f == pid })
	s.must(syscall.Kill(pid, syscall.SIGCONT))
}

// thawAll resumes all frozen processes. Call it after signaling a shutdown, so that they handle that first.
func (s *instance) thawAll() {
	for _, pid := range s.frozen {
		_ = syscall.Kill(pid, syscall.SIGCONT) // it may be gone
	}
	s.frozen = nil
}
