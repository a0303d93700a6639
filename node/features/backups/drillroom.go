package backups

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// leavingStep begins the step of a drill that waits for another instance. The name of the last one follows.
const leavingStep = "moves to another instance from "

// withoutRoom returns a drill that has lacked disk space as waiting for another instance, or as failed once it has been
// tried as often as the cluster has instances.
func withoutRoom(op model.Operation, instances int, failure error) model.Operation {
	if op.Attempts >= min(instances, maxAttempts) {
		return op.Fail(failure)
	}

	next := interrupt(op, "")
	next.Step = leavingStep + op.Instance + ": " + model.Message(failure)
	return next
}

// assign returns the instance for an operation that has none, or "". A drill without room takes the instances in turn,
// including standbys that lag, since it reads only the repository.
func (v view) assign(r model.ClusterRepository, op model.Operation) string {
	usual := v.chooseInstance(r, op)
	rest, isLeaving := strings.CutPrefix(op.Step, leavingStep)
	if !isLeaving || usual == "" {
		return usual
	}

	last, _, _ := strings.Cut(rest, ":")
	var others []string
	for _, l := range v.live {
		if l.Instance != last && l.Current().Open && l.RepositoryFaultOf(r.Name) == "" {
			others = append(others, l.Instance)
		}
	}
	if len(others) == 0 {
		return usual
	}

	slices.Sort(others)
	next, _ := slices.BinarySearch(others, last)
	return others[next%len(others)]
}
