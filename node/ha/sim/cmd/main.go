// Command cmd runs random walks of the failover simulator: make sim SEEDS=n [FROM=seed]. It ends with one
// line of results, and with status 1 when something was violated.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/node/ha/sim"
)

func main() {
	seeds := flag.Uint64("seeds", 2000, "how many walks")
	from := flag.Uint64("from", 1, "the first seed")
	trace := flag.Bool("trace", false, "print the history of the first seed")
	first := flag.Bool("first", false, "end with the first failing seed")
	step := flag.Uint64("step", 1, "between two seeds; every twelfth is a calm walk")
	keep := flag.Int("keep", 3, "print so many failing seeds' histories")
	corner := flag.String("corner", "", "steer all walks there: "+strings.Join(slices.Sorted(maps.Keys(sim.Corners)), ", "))
	flag.Parse()
	if *corner != "" && sim.Corners[*corner] == nil {
		flag.Usage()
		os.Exit(2)
	}
	if *trace {
		fmt.Println(traceSeed(*corner, *from))
		return
	}
	debug.SetGCPercent(400) // a world is small, and much of it is garbage soon: a fifth less time
	began := cpuTime()
	total, failed := run(*corner, *from, *seeds, *step, *first)
	for i, seed := range failed {
		if i >= *keep {
			break
		}
		fmt.Printf("seed %d:\n%s\n", seed, traceSeed(*corner, seed))
	}
	fmt.Printf("failed seeds: %v\n\n", failed)
	fmt.Printf("%s, %.1f ms a walk\n", &total, float64((cpuTime()-began).Microseconds())/1000/float64(max(1, total.Walks)))
	if len(failed) > 0 {
		os.Exit(1)
	}
}

// run walks all seeds, one after the other on each processor.
func run(corner string, from, seeds, step uint64, first bool) (sim.Tally, []uint64) {
	var mu sync.Mutex
	var failed []uint64
	var next atomic.Uint64
	total := sim.NewTally()
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			subtotal := sim.NewTally()
			for i := next.Add(1); i <= seeds; i = next.Add(1) {
				w := sim.Walk(sim.CornerOptions(corner, from+(i-1)*step))
				subtotal.Add(&w.Tally)
				if w.Violation() != "" {
					mu.Lock()
					failed = append(failed, from+(i-1)*step)
					fmt.Printf("seed %d: %s\n", w.Seed, w.Violation()) // at once: a long run may not be waited for
					if first {
						next.Store(seeds)
					}
					mu.Unlock()
				}
			}
			mu.Lock()
			defer mu.Unlock()
			total.Add(&subtotal)
		})
	}
	wg.Wait()
	return total, failed
}

// traceSeed walks a seed again and returns what happened.
func traceSeed(corner string, seed uint64) string {
	o := sim.CornerOptions(corner, seed)
	o.Trace = true
	w := sim.Walk(o)
	text := fmt.Sprintf("%+v\n", o)
	for _, line := range w.History() {
		text += line + "\n"
	}
	for _, line := range w.Dump() {
		text += line + "\n"
	}
	return text + w.Violation()
}

// cpuTime is what this process has used: others may keep the machine busy.
func cpuTime() time.Duration {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		return 0
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
