package process

import (
	"os"
	"slices"
	"time"

	"github.com/prometheus/procfs"
)

// Contention tells whether the host is holding this process back. cpuWait is the total time that its threads have
// been runnable without getting a CPU, and inIO is true if one of them is in uninterruptible sleep, which usually
// means that it waits for a disk or for paging. Whatever /proc does not provide counts as zero.
func Contention() (cpuWait time.Duration, inIO bool) {
	threads, _ := procfs.AllThreads(os.Getpid())
	for _, thread := range threads {
		if s, err := thread.Schedstat(); err == nil {
			cpuWait += time.Duration(s.WaitingNanoseconds)
		}
		if s, err := thread.Stat(); err == nil && s.State == "D" {
			inIO = true
		}
	}
	return cpuWait, inIO
}

// Runnable reports whether the postmaster in dir or one of its children is running or waiting for a CPU. A process that
// is stuck on a lock, a disk or a signal is neither.
func (l Local) Runnable(dir string) bool {
	pid, _, _, running := l.Find(dir)
	return running && slices.ContainsFunc(append(ChildPIDs(pid), pid), func(pid int) bool {
		s, err := readStat(pid)
		return err == nil && s.state == 'R'
	})
}
