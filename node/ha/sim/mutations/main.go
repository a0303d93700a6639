//go:build mutations

// Command mutations plants one bug after the other into the failover protocol and has it looked for: make
// mutations. It prints one line each, and ends with status 1 when one was not found.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/ha/sim"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// scriptedMost is how many bugs may be found by a script alone, which shows only what its author thought of.
const scriptedMost = 10

// driver looks for the bug that is planted.
type driver struct {
	name string
	find func(mutation.Bug) (how string, found bool)
}

func main() {
	only := flag.String("only", "", "bugs whose text contains this")
	seeds := flag.Uint64("seeds", 8000, "walks for one bug, at most")
	quick := flag.Bool("quick", false, "only kept histories, and those that walks find within seconds")
	trace := flag.Uint64("trace", 0, "print the history of this seed for the first such bug, and no more")
	healthy := flag.Bool("healthy", false, "with -trace: without the bug")
	keep := flag.Bool("keep", false, "look anew for those whose kept history shows nothing any more, and write "+keptFile)
	flag.Parse()
	kept, err := readHistories()
	if err != nil {
		log.Fatal(err)
	}
	bugs, missed, stale, violated, began := 0, 0, 0, 0, time.Now()
	replay, search, scripted := driver{"its kept history", kept.replay}, driver{"exhaustive search", kept.search}, 0
	script := driver{"a script", func(bug mutation.Bug) (string, bool) {
		scripted++
		return scripts(bug)
	}}
	walk := driver{"walks", walks(*seeds, &violated, nil)}
	drivers := []driver{walk, search, replay, script}
	switch {
	case *keep:
		drivers = []driver{replay, {"walks", walks(*seeds, &violated, kept)}, search, script}
	case *quick:
		drivers = []driver{replay, walk}
	}
	for _, bug := range mutation.All {
		_, known := kept[bug]
		deep := *quick && !slices.Contains(shallow, bug)
		switch {
		case !strings.Contains(string(bug), *only) || deep && !known:
			continue
		case *trace > 0:
			tell(bug, *trace, *healthy)
			return
		case deep && !look(bug, []driver{replay}): // no failure: its timing is easily lost, and a search takes minutes
			stale++
			fmt.Printf("%s: its kept history is stale; -keep looks for another\n", bug)
		case !deep && !look(bug, drivers), !*quick && !*keep && !shipped(bug):
			missed++
			fmt.Printf("%s: NOT FOUND\n", bug)
		}
		if bugs++; *keep {
			if err := kept.write(); err != nil {
				log.Fatal(err)
			}
		}
	}
	fmt.Printf("%d bugs, %d not found, %d stale, %d left to scripts (%d may be), %s\n", bugs, missed, stale, scripted, scriptedMost, time.Since(began).Round(time.Second))
	if missed+violated > 0 || scripted > scriptedMost {
		os.Exit(1)
	}
}

// look asks one driver after the other.
func look(bug mutation.Bug, drivers []driver) bool {
	defer mutation.Enable(mutation.None)
	began := time.Now()
	for _, d := range drivers {
		mutation.Enable(bug)
		if how, found := d.find(bug); found {
			fmt.Printf("%s: found by %s after %s (%s)\n", bug, d.name, how, time.Since(began).Round(10*time.Millisecond))
			return true
		}
	}
	return false
}

// tell prints the history of a seed, with the bug or without it.
func tell(bug mutation.Bug, seed uint64, healthy bool) {
	if !healthy {
		mutation.Enable(bug)
	}
	o := sim.MutationOptions(bug, seed)
	o.Trace = true
	w := sim.Walk(o)
	fmt.Printf("%+v\n%s\n%s\n%s\n", o, strings.Join(w.History(), "\n"), strings.Join(w.Dump(), "\n"), w.Violation())
}
