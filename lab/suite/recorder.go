package suite

import (
	"errors"
	"strings"
)

// event is a line of go test -json; see go doc test2json and go help buildjson.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // in seconds
}

// attempt is what a batch has shown of a test so far.
type attempt struct {
	Result
	output   strings.Builder
	running  bool
	cutShort bool // it was skipped after the time limit, wholly or in part
}

// recorder turns the events of one batch into results.
type recorder struct {
	attempts map[ID]*attempt
	lastRun  map[string]*attempt // by package
	unowned  map[string]string   // the output of no test, by package; that of the compiler has the key ""

	timeIsUp func() bool
	save     func(result Result, output string) error
}

func newRecorder(tests []Test, timeIsUp func() bool, save func(Result, string) error) *recorder {
	r := &recorder{
		attempts: map[ID]*attempt{},
		lastRun:  map[string]*attempt{},
		unowned:  map[string]string{},
		timeIsUp: timeIsUp,
		save:     save,
	}
	for _, test := range tests {
		r.attempts[test.ID] = &attempt{Result: Result{ID: test.ID}}
	}
	return r
}

func (r *recorder) handle(e event) error {
	e.Package = strings.TrimPrefix(e.Package, modulePrefix)
	a := r.owner(ID{Package: e.Package, Name: e.Test})
	if a == nil {
		return r.handleUnowned(e)
	}

	a.output.WriteString(e.Output)
	if e.Action == "skip" && r.timeIsUp() {
		a.cutShort = true
	}
	if e.Test != a.Name {
		return r.handleSubtest(a, e)
	}

	switch e.Action {
	case "run", "cont":
		a.running = true
		r.lastRun[e.Package] = a
	case "pause":
		a.running = false
	case "pass", "fail", "skip":
		a.Seconds = e.Elapsed
		return r.end(a, outcomes[e.Action])
	}
	return nil
}

var outcomes = map[string]Outcome{"pass": Passed, "fail": Failed, "skip": Skipped}

// owner returns the attempt at a test or at its nearest parent, or nil.
func (r *recorder) owner(id ID) *attempt {
	for r.attempts[id] == nil {
		slash := strings.LastIndex(id.Name, "/")
		if slash < 0 {
			return nil
		}
		id.Name = id.Name[:slash]
	}
	return r.attempts[id]
}

func (r *recorder) handleSubtest(a *attempt, e event) error {
	switch e.Action {
	case "skip":
		a.SkippedParts = append(a.SkippedParts, e.Test)
	case "fail": // lab/e2e checks the daemons after the test has ended, or crashed
		return r.end(a, Failed)
	}
	return nil
}

func (r *recorder) handleUnowned(e event) error {
	r.unowned[e.Package] += e.Output

	switch {
	case e.Action == "fail" && e.Test == "":
		return r.endAll(r.culprits(e.Package), Failed)
	case e.Action == "skip" && e.Test != "" && !r.timeIsUp(): // such as TestScenarios without root
		subtests := r.find(e.Package, func(a *attempt) bool { return strings.HasPrefix(a.Name, e.Test+"/") })
		return r.endAll(subtests, Skipped)
	}
	return nil
}

// culprits returns the tests that must be counted as failed, so that the failure of a package is never lost.
func (r *recorder) culprits(pkg string) []*attempt {
	running := r.find(pkg, func(a *attempt) bool { return a.running })
	failed := r.find(pkg, func(a *attempt) bool { return a.Outcome == Failed })

	switch {
	case r.lastRun[pkg] == nil: // it did not compile or start
		return r.find(pkg, func(*attempt) bool { return true })
	case len(running) == 0 && len(failed) == 0: // it failed after its last test
		return []*attempt{r.lastRun[pkg]}
	}
	return running // a panic or a timeout has ended them
}

func (r *recorder) find(pkg string, matches func(*attempt) bool) []*attempt {
	var found []*attempt
	for id, a := range r.attempts {
		if id.Package == pkg && matches(a) {
			found = append(found, a)
		}
	}
	return found
}

// endAll ends attempts for a reason that is in the output of their package.
func (r *recorder) endAll(attempts []*attempt, outcome Outcome) error {
	var failures error
	for _, a := range attempts {
		a.output.WriteString(r.unowned[""] + r.unowned[a.Package])
		failures = errors.Join(failures, r.end(a, outcome))
	}
	return failures
}

func (r *recorder) end(a *attempt, outcome Outcome) error {
	a.running = false
	if a.Outcome != Failed {
		a.Outcome = outcome
	}
	if a.cutShort && a.Outcome != Failed {
		return nil
	}
	return r.save(a.Result, a.output.String())
}
