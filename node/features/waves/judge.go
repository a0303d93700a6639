package waves

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// A cluster is compared with its own recent past, and a symptom must lie clearly outside all of that for minutes in a
// row. Means would not do: daily cycles and batch jobs move them all the time.

const (
	// A symptom must show in all of the last lastingMinutes, and in at least leastMinutes.
	lastingMinutes = 3
	leastMinutes   = 2

	// clearly is the factor by which a value must exceed the worst of the usual ones.
	clearly = 3

	// Smaller numbers in a minute prove nothing.
	leastEnded     = 3
	leastRollbacks = 10
	leastCommits   = 30
	// leastShareRise is what the share of rollbacks must rise by, beyond the factor.
	leastShareRise = 0.05
)

// minute is what the applications of a cluster have done in one.
type minute struct{ commits, rollbacks, ended float64 }

func (m minute) transactions() float64 { return m.commits + m.rollbacks }

func (m minute) rollbackShare() float64 {
	if m.transactions() < leastRollbacks {
		return 0
	}
	return m.rollbacks / m.transactions()
}

// observation is what is known about the applications of a cluster.
type observation struct {
	usual []minute // from before the wave
	after []minute // since the change has been in effect, oldest first
}

// tests reports whether applications have used the cluster for long enough to compare.
func (o observation) tests() bool {
	isActive := func(m minute) bool { return m.transactions()+m.ended > 0 }
	return len(o.usual) > 0 && len(o.after) >= leastMinutes && slices.ContainsFunc(o.after, isActive)
}

type symptom int

const (
	endedSessions symptom = iota
	failedTransactions
	fewerCommits
)

// symptoms describes those that o shows.
func (o observation) symptoms() map[symptom]string {
	if len(o.usual) == 0 || len(o.after) < leastMinutes {
		return nil
	}

	var mostEnded, highestShare float64
	fewestCommits := o.usual[0].commits
	for _, m := range o.usual {
		mostEnded = max(mostEnded, m.ended)
		highestShare = max(highestShare, m.rollbackShare())
		fewestCommits = min(fewestCommits, m.commits)
	}

	recent := o.after[max(0, len(o.after)-lastingMinutes):]
	last := recent[len(recent)-1]
	lasts := func(shows func(minute) bool) bool {
		return !slices.ContainsFunc(recent, func(m minute) bool { return !shows(m) })
	}
	shareLimit := min(clearly*highestShare, (1+highestShare)/2) + leastShareRise // some drivers always roll back

	found := map[symptom]string{}
	if lasts(func(m minute) bool { return m.ended > clearly*mostEnded+leastEnded }) {
		found[endedSessions] = fmt.Sprintf("the server ends %.0f sessions a minute; before, it ended at most %.0f",
			last.ended, mostEnded)
	}
	if lasts(func(m minute) bool { return m.rollbacks >= leastRollbacks && m.rollbackShare() > shareLimit }) {
		found[failedTransactions] = fmt.Sprintf("%.0f%% of the transactions roll back; before, at most %.0f%% did",
			100*last.rollbackShare(), 100*highestShare)
	}
	if fewestCommits >= leastCommits && lasts(func(m minute) bool { return clearly*m.commits < fewestCommits }) {
		found[fewerCommits] = fmt.Sprintf("there are %.0f commits a minute; before, there were at least %.0f",
			last.commits, fewestCommits)
	}
	return found
}

// judge returns the evidence from the changed clusters, and whether any of them tests the change. A symptom that most
// of the unchanged ones have too has another cause.
func judge(changed map[string]observation, unchanged []observation) (evidence []model.Evidence, tested bool) {
	comparable := 0
	common := map[symptom]int{}
	for _, o := range unchanged {
		symptoms := o.symptoms()
		if o.tests() || len(symptoms) > 0 {
			comparable++
		}
		for s := range symptoms {
			common[s]++
		}
	}

	for _, name := range slices.Sorted(maps.Keys(changed)) {
		symptoms := changed[name].symptoms()
		tested = tested || changed[name].tests()
		for _, s := range slices.Sorted(maps.Keys(symptoms)) {
			if isCommon := common[s] > 1 && 2*common[s] > comparable; !isCommon {
				evidence = append(evidence, model.Evidence{Cluster: name, Message: symptoms[s]})
			}
		}
	}
	return evidence, tested
}
