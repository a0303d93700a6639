package process

import (
	"os"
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

// starvationWindow is how long Starved watches. A process is starved if it gets less than a tenth of it.
const starvationWindow = 100 * time.Millisecond

// Starved reports whether the postmaster in dir or one of its newest children is ready to run but gets almost no CPU
// time. A connection attempt that has just timed out waits for one of those. A process that is stuck on a lock, a disk
// or a signal is not runnable. It takes starvationWindow if one of them is.
func (l Local) Starved(dir string) bool {
	const newest = 4 // two probes of the agent, and some from standbys or clients
	pid, _, _, running := l.Find(dir)
	if !running {
		return false
	}
	children := ChildPIDs(pid) // in the order of their creation
	return anyStarved(append(children[max(len(children)-newest, 0):], pid))
}

func anyStarved(pids []int) bool {
	before := map[int]time.Duration{}
	for _, pid := range pids {
		if cpu, ok := runnable(pid); ok {
			before[pid] = cpu
		}
	}
	if len(before) > 0 {
		time.Sleep(starvationWindow)
	}
	for pid, earlier := range before {
		if cpu, ok := runnable(pid); ok && cpu-earlier < starvationWindow/10 {
			return true
		}
	}
	return false
}

// runnable reports whether a process is running or waiting for a CPU, and returns the CPU time that it has used.
func runnable(pid int) (cpu time.Duration, ok bool) {
	if s, err := readStat(pid); err != nil || s.state != 'R' {
		return 0, false
	}
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, false
	}
	s, err := p.Schedstat()
	return time.Duration(s.RunningNanoseconds), err == nil
}

// CPUsSaturated reports whether the host has at least eight runnable tasks per CPU at this moment.
func CPUsSaturated() bool {
	const tasksPerCPU = 8
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}
	s, err := fs.Stat()
	return err == nil && len(s.CPU) > 0 && s.ProcessesRunning >= uint64(tasksPerCPU*len(s.CPU))
}
