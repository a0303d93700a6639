// Command cmd runs random walks of the failover simulator and prints their coverage. It exits with status 1
// if an invariant was violated. Run it with "make sim SEEDS=n [FROM=seed]".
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
	seeds := flag.Uint64("seeds", 2000, "number of walks")
	from := flag.Uint64("from", 1, "the first seed")
	trace := flag.Bool("trace", false, "print the trace of the first seed and exit")
	first := flag.Bool("first", false, "stop at the first failing seed")
	step := flag.Uint64("step", 1, "increment between seeds; multiples of 12 inject only benign faults")
	keep := flag.Int("keep", 3, "maximum number of failing traces to print")
	corners := strings.Join(slices.Sorted(maps.Keys(sim.Corners)), ", ")
	corner := flag.String("corner", "", "bias walks towards a corner case: "+corners)
	flag.Parse()
	if *corner != "" && sim.Corners[*corner] == nil {
		flag.Usage()
		os.Exit(2)
	}
	if *trace {
		fmt.Println(traceSeed(*corner, *from))
		return
	}
	debug.SetGCPercent(400) // the live heap is small; this saves about 20% of the run time
	began := cpuTime()
	total, failed := run(*corner, *from, *seeds, *step, *first)
	for i, seed := range failed {
		if i >= *keep {
			break
		}
		fmt.Printf("seed %d:\n%s\n", seed, traceSeed(*corner, seed))
	}
	fmt.Printf("failed seeds: %v\n\n", failed)
	perWalk := float64((cpuTime() - began).Microseconds()) / 1000 / float64(max(1, total.Walks))
	fmt.Printf("%s, %.1f ms a walk\n", &total, perWalk)
	if len(failed) > 0 {
		os.Exit(1)
	}
}

// run walks the seeds in parallel and returns the combined tally and the failing seeds.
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
					fmt.Printf("seed %d: %s\n", w.Seed, w.Violation()) // print now, in case the run is interrupted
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

// traceSeed reruns a seed and returns its options, trace, final state and violation.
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

// cpuTime returns the CPU time used by this process, which does not depend on other load.
func cpuTime() time.Duration {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		return 0
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
