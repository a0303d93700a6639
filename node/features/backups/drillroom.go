package backups

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// withoutRoom returns a drill that has lacked disk space as waiting for another instance, or as failed once it has been
// tried as often as the cluster has instances.
func withoutRoom(op model.Operation, instances int, failure error) model.Operation {
	if op.Attempts >= min(instances, maxAttempts) {
		return op.Fail(failure)
	}

	next := interrupt(op, "")
	next.NoRoomOn = op.Instance
	next.Step = "moves to another instance from " + op.Instance + ": " + model.Message(failure)
	return next
}

// assign returns the instance for an operation that has none, or "". A drill without room takes the instances in turn,
// including standbys that lag, since it reads only the repository.
func (v view) assign(r model.ClusterRepository, op model.Operation) string {
	usual := v.chooseInstance(r, op)
	last := op.NoRoomOn
	if last == "" || usual == "" {
		return usual
	}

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
