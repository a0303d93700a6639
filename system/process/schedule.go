package process

import (
	"os"
	"time"

	"github.com/prometheus/procfs"
)

// OwnWaits returns for how long the threads of this process have waited for a CPU while they were runnable, and how
// often they have got one; see the kernel's Documentation/scheduler/sched-stats.rst. Both fall when a thread exits, and
// are zero if the kernel does not count them.
func OwnWaits() (waited time.Duration, times int64) {
	threads, _ := procfs.AllThreads(os.Getpid())
	for _, thread := range threads {
		if s, err := thread.Schedstat(); err == nil { // it may have exited
			waited += time.Duration(s.WaitingNanoseconds)
			times += int64(s.RunTimeslices)
		}
	}
	return waited, times
}
