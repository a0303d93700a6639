package process

import (
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/system/userfs"
)

// Busy reports whether a process is running, or waiting for a CPU or a disk.
func Busy(pid int) bool {
	s, err := readStat(pid)
	return err == nil && (s.state == 'R' || s.state == 'D')
}

// AwaitsEvents reports whether a process is blocked in select, poll or epoll_wait. A signal ends such a wait before
// kill returns, so a postmaster in it has acted on all earlier signals.
// The result is false if the kernel does not tell.
func AwaitsEvents(pid int) bool {
	text, _ := userfs.Own.ReadFile("/proc/" + strconv.Itoa(pid) + "/wchan")
	return strings.Contains(string(text), "poll") || strings.Contains(string(text), "select")
}

// StreamingCPUTime returns the total CPU time of those WAL senders of a postmaster that have begun to send WAL. It
// changes whenever one of them receives a reply.
func StreamingCPUTime(postmaster int) (total time.Duration) {
	for _, pid := range ChildPIDs(postmaster) {
		if text := backendTitle(pid); strings.HasPrefix(text, "walsender") && strings.Contains(text, " streaming ") {
			used, _ := CPUTime(pid) // 0 if it has exited
			total += used
		}
	}
	return total
}
