package process_test

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/process"
)

// With more busy threads than CPUs, some of them wait.
func TestContention(t *testing.T) {
	threads := 2 * runtime.NumCPU()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(threads + 1))
	before, _ := process.Contention()
	var done atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer done.Store(true)
	for range threads {
		wg.Go(func() {
			for !done.Load() {
				_ = done.Load()
			}
		})
	}
	for range 1000 {
		if after, _ := process.Contention(); after-before > 100*time.Millisecond {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Error("the wait for a CPU does not grow")
}
