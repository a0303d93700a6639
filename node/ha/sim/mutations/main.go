//go:build mutations

// Command mutations enables each mutation of the failover protocol in turn and verifies that the simulator, the
// model checker or a test catches it. It exits with status 1 if one is not caught.
//
// Run it with `make mutations`, which inserts the hooks into the production code. Pass flags in MUTATIONFLAGS.
package main

import (
	"errors"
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

// maxByUnitTests limits how many mutations may be caught only by unit tests, which cover just the cases that their
// authors anticipated.
const maxByUnitTests = 10

// Detector names.
const (
	bySimulation    = "simulation"
	byModelChecking = "model checking"
	byReplay        = "replay"
	byUnitTests     = "unit tests"
)

var errNotCaught = errors.New("no check fails")

// detector is one way to catch a mutation.
type detector struct {
	name string
	// detect describes the failure that the mutation causes, or returns errNotCaught. Any other error means that
	// the check itself is broken.
	detect func(mutation.ID) (string, error)
}

// runner holds the options and results of a run.
type runner struct {
	seeds       uint64
	quick, keep bool
	histories   map[mutation.ID]history

	caught          map[string]int // by detector name
	missed, skipped int
}

func main() {
	log.SetFlags(0)
	r := runner{caught: map[string]int{}}
	flag.Uint64Var(&r.seeds, "seeds", 8000, "maximum number of walks per mutation")
	flag.BoolVar(&r.quick, "quick", false, "only replay saved histories, and fail if one is stale")
	flag.BoolVar(&r.keep, "keep", false, "replace missing and stale histories in "+historyFile)
	only := flag.String("only", "", "select the mutations whose description contains `text`")
	trace := flag.Uint64("trace", 0, "print the walk with this `seed` for the first selected mutation and exit")
	healthy := flag.Bool("healthy", false, "with -trace, leave the mutation disabled")
	flag.Parse()

	bugs := slices.DeleteFunc(slices.Clone(mutation.All), func(bug mutation.ID) bool {
		return !strings.Contains(string(bug), *only)
	})
	switch {
	case !strings.Contains(os.Getenv("GOFLAGS"), "-overlay="):
		log.Fatal("built without the hooks for production code; use make mutations")
	case len(bugs) == 0:
		log.Fatalf("no mutation matches %q", *only)
	case *trace > 0:
		printTrace(bugs[0], *trace, *healthy)
	default:
		if err := r.run(bugs); err != nil {
			log.Fatal(err)
		}
	}
}

func (r *runner) run(bugs []mutation.ID) (err error) {
	if r.histories, err = readHistories(); err != nil {
		return err
	}
	start := time.Now()
	for _, bug := range bugs {
		if err := r.check(bug); err != nil {
			r.missed++
			fmt.Printf("%s: NOT CAUGHT: %v\n", bug, err)
		}
		if r.keep {
			if err := writeHistories(r.histories); err != nil {
				return err
			}
		}
	}
	fmt.Printf("\n%d mutations, %d not caught, %d skipped, %s\n",
		len(bugs), r.missed, r.skipped, time.Since(start).Round(time.Second))
	for _, d := range r.detectors() {
		fmt.Printf("%4d caught by %s\n", r.caught[d.name], d.name)
	}
	switch {
	case r.missed > 0:
		return errors.New("some mutations were not caught")
	case r.caught[byUnitTests] > maxByUnitTests:
		return fmt.Errorf("more than %d mutations were caught only by unit tests", maxByUnitTests)
	}
	return nil
}

// detectors returns the detectors of this run in the order in which they are tried.
func (r *runner) detectors() []detector {
	simulate, modelCheck := detector{bySimulation, r.simulate}, detector{byModelChecking, r.modelCheck}
	replay, tests := detector{byReplay, r.replay}, detector{byUnitTests, unitTests}
	switch {
	case r.quick:
		return []detector{replay}
	case r.keep:
		return []detector{replay, simulate, modelCheck, tests}
	}
	return []detector{simulate, modelCheck, replay, tests}
}

// check returns an error if bug should have been caught in this run but was not.
func (r *runner) check(bug mutation.ID) error {
	if r.quick {
		return r.replayOnly(bug)
	}
	t, mirrored := productionTests[bug]
	if mirrored && !r.keep {
		if err := t.verify(bug); err != nil {
			return err
		}
		fmt.Printf("%s: caught in production code by %s\n", bug, t.name)
	}
	return r.try(bug, r.detectors()...)
}

// replayOnly replays the saved history of bug, if any. It fails if the history is stale: either a change has
// disturbed its timing, or the simulator no longer detects the bug.
func (r *runner) replayOnly(bug mutation.ID) error {
	if _, saved := r.histories[bug]; !saved {
		r.skipped++
		return nil
	}
	err := r.try(bug, detector{byReplay, r.replay})
	if errors.Is(err, errNotCaught) {
		return errors.New("its saved history is stale; run make mutations MUTATIONFLAGS=-keep")
	}
	return err
}

// try runs the detectors until one catches bug, and prints its result.
func (r *runner) try(bug mutation.ID, detectors ...detector) error {
	start := time.Now()
	for _, d := range detectors {
		detail, err := d.detect(bug)
		if errors.Is(err, errNotCaught) {
			continue
		}
		if err != nil {
			return err
		}
		r.caught[d.name]++
		fmt.Printf("%s: caught by %s in %.2fs (%s)\n", bug, d.name, time.Since(start).Seconds(), detail)
		return nil
	}
	return errNotCaught
}

// printTrace prints the options, events, final state and violation of one walk.
func printTrace(bug mutation.ID, seed uint64, healthy bool) {
	o := sim.MutationOptions(bug, seed)
	o.Trace = true
	if healthy {
		bug = mutation.None
	}
	w := walk(bug, o)
	fmt.Printf("%+v\n%s\n%s\n%s\n", o, strings.Join(w.History(), "\n"), strings.Join(w.Dump(), "\n"), w.Violation())
}
